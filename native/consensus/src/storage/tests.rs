use proptest::prelude::*;

use super::*;

/// An operation on a log.
#[derive(Clone, Debug)]
enum Step {
    /// Appends this many frames, after raising the term by the second number.
    Push(u64, u64),
    Cut(u64),
    Forget(u64),
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        3 => (1..5u64, 0..3u64).prop_map(|(count, later)| Step::Push(count, later)),
        1 => (0..30u64).prop_map(Step::Cut),
        1 => (0..30u64).prop_map(Step::Forget),
    ];
    prop::collection::vec(step, 1..30)
}

proptest! {
    /// Compares the log with a plain list of all frames.
    #[test]
    fn terms_and_locations_match_a_plain_list(steps in steps()) {
        let mut log = LogView::new(FrameId::default());
        let mut list = vec![FrameId::default()];
        let mut first = 0;
        let mut term = 1;
        for step in steps {
            match step {
                Step::Push(count, later) => {
                    term += later;
                    for _ in 0..count {
                        let id = FrameId { number: list.len() as u64, term };
                        log.push(Frame { id, address: id.number * 10, len: 1 }, None);
                        list.push(id);
                    }
                }
                // Compacted frames are never truncated.
                Step::Cut(number) if number > first => {
                    log.truncate(number);
                    list.truncate(number as usize);
                }
                Step::Cut(_) => {}
                Step::Forget(number) => {
                    log.forget(number);
                    first = first.max(number.min(list.len() as u64 - 1));
                }
            }
            prop_assert_eq!(log.last(), *list.last().unwrap());
            prop_assert_eq!(log.before(), list[first as usize]);
            for number in 0..35 {
                let id = list.get(number as usize).filter(|_| number >= first);
                prop_assert_eq!(log.term_of(number), id.map(|id| id.term));
                let location = log.frame(number).map(|frame| (frame.id, frame.address));
                let id = id.filter(|_| number > first);
                prop_assert_eq!(location, id.map(|id| (*id, number * 10)));
            }
        }
    }
}

#[test]
fn sent_entries_are_bounded_by_bytes_and_count() {
    let mut log = LogView::new(FrameId::default());
    for number in 1..=3000 {
        let len = if number == 1 { 5000 } else { 10 };
        log.push(Frame { id: FrameId { number, term: 1 }, address: 0, len }, None);
    }
    let count = |low, size: u64, part| {
        log.entries(low, 3001, size, GetEntriesContext::empty(part)).unwrap().len()
    };
    assert_eq!(count(1, 100, true), 1, "a long frame goes alone");
    assert_eq!(count(2, 100, true), 10);
    assert_eq!(count(2, u64::MAX, true), MAX_LISTED);
    assert_eq!(count(1, u64::MAX, false), 3000, "what is looked through is whole");
}
