//! Checks whether records on disk have given keys. The many small reads are sorted by address,
//! coalesced and run in parallel.

use std::io::Error;
use std::path::Path;

use ferric_io::is_unreadable;
use ferric_runtime::thread;

use crate::format::error::OpenError;
use crate::format::record::{HEADER, u32_at};
use crate::log::Segments;
use crate::log::files::path_at;
use crate::log::remote_file::RemoteFile;

/// Reads are coalesced across gaps of at most `MAX_GAP` bytes, up to `MAX_READ` bytes in total.
const MAX_GAP: u64 = 4 << 10;
const MAX_READ: u64 = 256 << 10;
/// Maximum number of reader threads, and the number of records that justifies one.
const MAX_READERS: usize = 4;
const RECORDS_PER_READER: usize = 256;

/// Asks whether the record at `address` has the key of `winner`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct KeyCheck {
    pub address: u64,
    pub winner: usize,
}

/// Returns the questions whose keys match. Sorts `questions`.
///
/// # Errors
/// A record cannot be read. `dir` is the directory of the segments.
pub(crate) fn check_keys<'k>(
    dir: &Path,
    segments: &Segments,
    questions: &mut [KeyCheck],
    key_of: impl Fn(usize) -> &'k [u8] + Sync,
) -> Result<Vec<KeyCheck>, OpenError> {
    questions.sort_unstable();
    let readers = questions.len().div_ceil(RECORDS_PER_READER).clamp(1, MAX_READERS);
    let share = questions.len().div_ceil(readers).max(1);
    let key_of = &key_of;
    thread::scope(|scope| {
        let read = |part| scope.spawn(move || check_part(segments, part, key_of));
        let (own, others) = questions.split_at(share.min(questions.len()));
        let parts: Vec<_> = others.chunks(share).map(read).collect();
        let mut all =
            check_part(segments, own, key_of).map_err(|unread| unread.into_error(dir, segments))?;
        for part in parts {
            let panicked =
                |_| FailedRead { address: 0, offset: 0, error: Error::other("a reader panicked") };
            let answers = part.join().map_err(panicked).flatten();
            all.extend(answers.map_err(|unread| unread.into_error(dir, segments))?);
        }
        Ok(all)
    })
}

/// A failed read of the record at `address`, which is at `offset` in its segment.
struct FailedRead {
    address: u64,
    offset: u64,
    error: Error,
}

impl FailedRead {
    fn into_error(self, dir: &Path, segments: &Segments) -> OpenError {
        let FailedRead { address, offset, error } = self;
        let shift = segments.size().trailing_zeros();
        let file = path_at(dir, address - offset, shift);
        if is_unreadable(&error) {
            return OpenError::Corrupt {
                file,
                offset,
                what: format!("this record cannot be read: {error}"),
            };
        }
        OpenError::io("read", &file)(error)
    }
}

fn check_part<'k>(
    segments: &Segments,
    mut questions: &[KeyCheck],
    key_of: &(impl Fn(usize) -> &'k [u8] + Sync),
) -> Result<Vec<KeyCheck>, FailedRead> {
    let mut yes = Vec::new();
    let mut buffer = Vec::new();
    let end_of =
        |question: &KeyCheck| question.address + (HEADER + key_of(question.winner).len()) as u64;
    while let Some(first) = questions.first() {
        let failed = |offset| move |error| FailedRead { address: first.address, offset, error };
        let missing = || Error::other("there is no segment at this address");
        let place = segments.on_disk(first.address).ok_or_else(missing).map_err(failed(0))?;
        if let Some((_, key)) = RemoteFile::of(&*place.file).and_then(|it| it.head(place.offset)) {
            yes.extend((key == key_of(first.winner)).then_some(*first));
            questions = &questions[1..];
            continue;
        }
        let limit = first.address - place.offset + place.end;
        let mut end = end_of(first);
        let mut count = 1;
        while let Some(next) = questions.get(count)
            && next.address < limit
            && next.address <= end + MAX_GAP
            && end_of(next).max(end) - first.address <= MAX_READ
        {
            end = end.max(end_of(next));
            count += 1;
        }
        // The last record of a file may be shorter than the key that it is compared with.
        let file_len = place.file.len().map_err(failed(place.offset))?;
        let end = end.min(first.address - place.offset + file_len);
        let len = end.saturating_sub(first.address) as usize;
        if buffer.len() < len {
            buffer.resize(len, 0);
        }
        let read = &mut buffer[..len];
        match place.file.read_exact_at(read, place.offset) {
            // The bad block may be between the records, so read them one by one.
            Err(error) if count > 1 && is_unreadable(&error) => {
                for question in questions[..count].chunks(1) {
                    yes.extend(check_part(segments, question, key_of)?);
                }
                questions = &questions[count..];
                continue;
            }
            outcome => outcome.map_err(failed(place.offset))?,
        }
        let is_of_key = |question: &&KeyCheck| {
            let record = read.get((question.address - first.address) as usize..);
            record.is_some_and(|record| has_key(record, key_of(question.winner)))
        };
        yes.extend(questions[..count].iter().filter(is_of_key));
        questions = &questions[count..];
    }
    Ok(yes)
}

/// Whether the record at the start of `bytes` has this key.
pub(crate) fn has_key(bytes: &[u8], key: &[u8]) -> bool {
    bytes.len() >= HEADER
        && u32_at(bytes, 4) as usize == key.len()
        && bytes.get(HEADER..HEADER + key.len()) == Some(key)
}
