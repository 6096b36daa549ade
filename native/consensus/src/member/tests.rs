use super::*;
use ferric_io::sim::{Fault, SimIo};

fn dir() -> &'static Path {
    Path::new("/node")
}

fn disk() -> SimIo {
    let io = SimIo::new();
    io.create_dir(dir()).unwrap();
    io
}

fn member(term: u64) -> Member {
    let frame = |term| FrameId { number: 3 * term, term };
    let divergences = [None, Some(Divergence::Moving(2)), Some(Divergence::AwaitsSnapshot)];
    Member {
        cluster: 7 << 100,
        node: u64::MAX,
        group: 3,
        hard_state: TermAndVote { term, vote: term + 1 },
        members: Members {
            voters: (1..=MAX_MEMBERS as u64).collect(),
            learners: vec![200],
            leaving: vec![1, 201],
            demoted: vec![201],
        },
        members_of: FrameId { number: 9, term: 2 },
        store: "n".repeat(MAX_NAME),
        end: Some(FrameId { number: 12, term }),
        stamp: term + 2,
        promised_ms: 5000,
        acknowledged: (1..=15).map(|id| (id, FrameId { number: id + 1, term })).collect(),
        history: (1..=term).map(|it| crate::TermStart::unknown(frame(it))).collect(),
        divergence: divergences[term as usize % 3],
        extension: Vec::new(),
    }
}

#[test]
fn the_last_write_is_read_back() {
    let io = disk();
    assert!(MemberFile::open(&io, dir()).unwrap().is_none(), "a blank node");
    let mut file = MemberFile::create(&io, dir(), member(1)).unwrap();
    for term in 2..6 {
        assert_eq!(MemberFile::open(&io, dir()).unwrap().unwrap().member(), &member(term - 1));
        file = MemberFile::open(&io, dir()).unwrap().unwrap();
        file.write(member(term)).unwrap();
    }
    assert_eq!(file.member(), &member(5));
    assert_eq!(store_dir(&io, dir()), dir().join(member(5).store));
    assert_eq!(store_dir(&io, Path::new("/server")), Path::new("/server"), "no node's");
    assert!(MemberFile::create(&io, dir(), member(9)).is_err(), "an identity is never replaced");
}

#[test]
fn a_power_cut_leaves_the_old_or_the_new_hard_state() {
    for failing in 1..20 {
        let io = disk();
        io.sync_dir(Path::new("/")).unwrap();
        let first = io.calls();
        io.fail_from(first + failing, Fault::Eio);
        let mut said = 0;
        if let Ok(mut file) = MemberFile::create(&io, dir(), member(1)) {
            said = 1;
            while file.write(member(said + 1)).is_ok() {
                said += 1;
            }
            assert!(file.write(member(99)).is_err(), "nobody knows what is on disk");
        }
        for (number, image) in io.crash_images(failing, 30).into_iter().enumerate() {
            let term = match MemberFile::open(&image, dir()) {
                Ok(file) => file.map_or(0, |file| file.member().hard_state.term),
                Err(error) => panic!("{error} after call {failing}, image {number}"),
            };
            assert!(term == said || term == said + 1, "{term} where {said} was durable");
        }
    }
}

#[test]
fn a_corrupt_file_is_not_mistaken_for_a_blank_node() {
    let io = disk();
    let mut file = MemberFile::create(&io, dir(), member(1)).unwrap();
    file.write(member(2)).unwrap();
    let path = dir().join(NAME);
    io.corrupt(&path, 100, 1).unwrap();
    assert_eq!(MemberFile::open(&io, dir()).unwrap().unwrap().member(), &member(1));
    for block in 0..2 {
        io.corrupt(&path, block * BLOCK as u64 + 50, 1).unwrap();
    }
    assert!(matches!(MemberFile::open(&io, dir()), Err(MemberError::Corrupt)));
}

#[test]
fn oversized_contents_are_refused() {
    let io = disk();
    let mut file = MemberFile::create(&io, dir(), member(1)).unwrap();
    let long = Member { store: "n".repeat(MAX_NAME + 1), ..member(1) };
    assert!(matches!(file.write(long), Err(MemberError::TooLarge(_))));
    let many = Members::voting(&[1; MAX_MEMBERS + 1]);
    assert!(matches!(
        file.write(Member { members: many, ..member(1) }),
        Err(MemberError::TooLarge(_))
    ));
    file.write(member(2)).unwrap();
}

#[test]
fn an_extension_survives_crashes_and_hides_the_file_from_older_versions() {
    let io = disk();
    let mut file = MemberFile::create(&io, dir(), member(1)).unwrap();
    let extended = |term: u64, len| Member { extension: vec![term as u8; len], ..member(term) };
    for (term, len) in [(2, 1), (3, MAX_EXTENSION), (4, BLOCK), (5, BLOCK + 1)] {
        file.write(extended(term, len)).unwrap();
        for image in io.crash_images(term, 4) {
            let read = MemberFile::open(&image, dir()).unwrap().unwrap();
            assert_eq!(read.member(), &extended(term, len));
        }
    }
    let mut blocks = [1; 2 * BLOCK];
    io.open(&dir().join(NAME), OpenMode::Read).unwrap().read_exact_at(&mut blocks, 0).unwrap();
    assert_eq!(blocks, [0; 2 * BLOCK]);
    assert!(matches!(file.write(extended(6, MAX_EXTENSION + 1)), Err(MemberError::TooLarge(_))));
}

#[test]
fn the_file_of_release_1eb4713_is_read_and_extended() {
    let io = disk();
    let old = io.open(&dir().join(NAME), OpenMode::Create).unwrap();
    old.write_durable(include_bytes!("../../tests/data/MEMBER-1eb4713"), 0).unwrap();
    let voters =
        [6_359_586_813_780_321_530, 11_953_886_562_083_185_237, 15_171_226_065_167_537_103];
    let mut expected = Member {
        cluster: 0xb8d3_e266_49e1_b2f6_f4a6_0825_e435_7118,
        node: voters[0],
        hard_state: TermAndVote { term: 1, vote: voters[1] },
        members: Members::voting(&voters),
        store: "store".into(),
        end: Some(FrameId { number: 2, term: 1 }),
        ..Member::default()
    };
    let mut file = MemberFile::open(&io, dir()).unwrap().unwrap();
    assert_eq!(file.member(), &expected);
    assert_eq!(old.len().unwrap(), 2 * BLOCK as u64, "that release can still open it");
    expected.extension = vec![1];
    file.write(expected.clone()).unwrap();
    assert_eq!(MemberFile::open(&io, dir()).unwrap().unwrap().member(), &expected);
}

#[test]
fn a_lower_term_or_another_vote_is_refused_within_a_cluster() {
    let io = disk();
    let voting = |term, vote| Member { hard_state: TermAndVote { term, vote }, ..member(1) };
    let mut file = MemberFile::create(&io, dir(), voting(5, 0)).unwrap();
    file.write(voting(5, 2)).unwrap();
    for refused in [voting(4, 2), voting(5, 0), voting(5, 1), voting(5, 3)] {
        assert!(matches!(file.write(refused), Err(MemberError::Regression { .. })));
    }
    assert_eq!(MemberFile::open(&io.snapshot(), dir()).unwrap().unwrap().member(), &voting(5, 2));
    file.write(voting(6, 0)).unwrap();
    file.write(Member { cluster: 8, ..voting(0, 0) }).unwrap();
}
