use proptest::prelude::*;

use super::*;

fn entries() -> impl Strategy<Value = Vec<Entry>> {
    let place = (1..u64::MAX, 0..u64::MAX / 2, 1..=MAX_FRAME, any::<bool>());
    prop::collection::vec(place, 0..5).prop_map(|places| {
        let entries = places.into_iter().map(|(term, address, len, changes)| Entry {
            entry_type: if changes { EntryType::EntryConfChangeV2 } else { EntryType::EntryNormal },
            term,
            data: if changes { crate::Change::Finish.encode() } else { Vec::new() },
            context: encode_location(address, len),
            ..Entry::default()
        });
        entries.collect()
    })
}

prop_compose! {
    fn messages()(
        msg_type in prop::sample::select(KINDS.to_vec()),
        numbers in any::<[u64; 10]>(),
        index in 0..u64::MAX / 2,
        reject in any::<bool>(),
        [lossy, impaired, corrupt, has_lease, needs_snapshot] in any::<[bool; 5]>(),
        trust in prop::sample::select(TRUSTS.to_vec()),
        context in prop::collection::vec(any::<u8>(), 0..=MAX_CONTEXT),
        mut entries in entries(),
    ) -> Message {
        if msg_type != MessageType::MsgAppend {
            entries.clear();
        }
        for (number, entry) in entries.iter_mut().enumerate() {
            entry.index = index + 1 + number as u64;
        }
        let [to, from, term, log_term, commit, commit_term, reject_hint, sent, last_contact, end] = numbers;
        let raft = RaftMessage {
            msg_type, to, from, term, log_term, index, entries, commit, commit_term, reject,
            reject_hint, context, ..RaftMessage::default()
        };
        Message {
            raft, sent, last_contact, end, lossy, impaired, corrupt, trust, has_lease,
            needs_snapshot, history: None,
        }
    }
}

/// Recomputes the length and the checksum, so that they do not reveal a change.
fn seal(mut packet: Vec<u8>) -> Vec<u8> {
    if packet.len() >= HEADER {
        finish(&mut packet);
    }
    packet
}

proptest! {
    #[test]
    fn messages_are_read_back(message in messages()) {
        let packet = encode(&message);
        prop_assert_eq!(body_len(packet.first_chunk().unwrap()), Ok(packet.len() - HEADER));
        prop_assert_eq!(decode(&packet), Ok(Packet::Message(Box::new(message))));
    }

    #[test]
    #[ignore = "slow"]
    fn frames_are_reassembled_from_chunks(len in 1..3 * MAX_CHUNK_BYTES, from in any::<u8>()) {
        let bytes: Vec<u8> = (0..len).map(|at| (at / 999) as u8 ^ from).collect();
        let id = FrameId { number: 1, term: 5 };
        let entry = Entry { index: 1, term: 5, context: encode_location(4096, len as u64), ..Entry::default() };
        let raft = RaftMessage { entries: vec![entry], ..RaftMessage::default() };
        let mut awaited = ExpectedChunks::new(&Message { raft, ..Message::default() });
        let mut log = vec![0; 4096];
        for packet in chunks(id, &bytes) {
            prop_assert!(!awaited.is_empty());
            let Ok(Packet::Chunk(chunk)) = decode(&packet) else { panic!("no piece") };
            prop_assert_eq!(awaited.place(&chunk), Ok(log.len() as u64));
            log.extend_from_slice(chunk.bytes);
            prop_assert!(awaited.place(&chunk).is_err(), "never twice");
        }
        prop_assert!(awaited.is_empty());
        prop_assert_eq!(&log[4096..], bytes);
    }

    #[test]
    fn any_bytes_are_read_or_refused(packet in prop::collection::vec(any::<u8>(), 0..300)) {
        let _ = decode(&packet);
        let _ = decode(&seal(packet));
    }

    /// If a corrupted packet decodes, the result is a valid message that survives re-encoding.
    #[test]
    fn corrupt_packets_are_refused_or_decode_to_valid_messages(
        message in messages(),
        at in any::<prop::sample::Index>(),
        byte in any::<u8>(),
        cut in any::<prop::sample::Index>(),
    ) {
        let mut packet = encode(&message);
        let cut_off = cut.index(packet.len());
        prop_assert!(decode(&packet[..cut_off]).is_err());
        let _ = decode(&seal(packet[..cut_off].to_vec()));
        let at = at.index(packet.len());
        let changed = packet[at] != byte;
        packet[at] = byte;
        prop_assert!(!changed || decode(&packet).is_err());
        let packet = seal(packet);
        if let Ok(Packet::Message(read)) = decode(&packet) {
            prop_assert!(matches!(decode(&encode(&read)), Ok(Packet::Message(again)) if again == read));
        }
    }
}

#[test]
fn excessive_lengths_are_refused_before_allocation() {
    let raft = RaftMessage { msg_type: MessageType::MsgHeartbeat, ..RaftMessage::default() };
    let mut header = *encode(&Message { raft, ..Message::default() }).first_chunk().unwrap();
    header[..4].copy_from_slice(&u32::MAX.to_le_bytes());
    assert_eq!(body_len(&header), Err(Malformed::TooLong(u64::from(u32::MAX))));
    header[8] = 9;
    assert_eq!(body_len(&header), Err(Malformed::Version(9)));
}
