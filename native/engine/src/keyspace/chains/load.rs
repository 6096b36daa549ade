//! Collects the values of a chain's records as they are read, and builds the object.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use ferric_runtime::random::HashMap;
use ferric_runtime::sync::Mutex;

use super::assembly::{Assembly, ImagePart};
use super::{Chain, ColdValue, Records};
use crate::format::meta::Meta;
use crate::format::record::compressed::decompress;
use crate::format::record::delta::Member;
use crate::format::record::{Header, Kind, MAX_VALUE, View};
use crate::keyspace::object::{Codec, Malformed, Object};

/// Bytes of records that are read before they are decoded, unless a single one is longer.
const READ_WINDOW_BYTES: u64 = 4 << 20;

/// An object that is being loaded.
pub(crate) struct Load {
    pub value: ColdValue,
    pub key: Box<[u8]>,
    pub meta: Meta,
    pub source: Source,
    /// Approximate length of the source data, in bytes.
    len: u64,
    /// The first record that cannot be read, and why.
    unreadable: Mutex<Option<Unreadable>>,
    is_abandoned: AtomicBool,
}

struct Unreadable {
    record: u64,
    what: String,
    /// The checksum is correct but the contents are invalid, so reading it again cannot help.
    is_permanent: bool,
}

pub(crate) enum Source {
    /// The image of an ordinary record. It is kept to check later that the record has not changed.
    Record(Vec<u8>),
    /// The records of a chain, and how far they have been decoded.
    Chain { records: Records, progress: Box<Progress> },
}

/// The progress of decoding a chain's records.
#[derive(Default)]
pub(crate) struct Progress {
    /// Which of [`Records::sources`] are being read.
    window: Mutex<Range<usize>>,
    /// Their flags and values by address.
    values: Mutex<HashMap<u64, (u8, Vec<u8>)>>,
    assembly: Mutex<Assembly>,
    /// The length of the image's parts so far.
    image_len: AtomicU64,
}

impl Load {
    pub(crate) fn of_chain(value: ColdValue, chain: &Chain) -> Load {
        let source = Source::Chain { records: chain.records_of_object(), progress: Box::default() };
        Load {
            value,
            key: chain.key.clone(),
            meta: chain.meta,
            source,
            len: chain.records.value_len(),
            unreadable: Mutex::default(),
            is_abandoned: AtomicBool::new(false),
        }
    }

    /// A load of the ordinary record with this image.
    pub(crate) fn of_record(
        value: ColdValue,
        (key, image): (&[u8], &[u8]),
        header: &Header,
    ) -> Load {
        Load {
            value,
            key: key.into(),
            meta: Meta::of(header),
            source: Source::Record(image.to_vec()),
            len: u64::from(header.value_len),
            unreadable: Mutex::default(),
            is_abandoned: AtomicBool::new(false),
        }
    }

    /// Length of the source data in bytes.
    pub(crate) fn len(&self) -> u64 {
        self.len
    }

    /// Takes the bytes that were read from disk at `address`.
    pub(crate) fn deliver(&self, address: u64, bytes: &[u8]) {
        match View::read(bytes, address) {
            Ok(view) => self.take(address, (view.header, view.key, view.value)),
            Err(what) => self.fail(address, what),
        }
    }

    /// Notes that the record at `address` cannot be read.
    pub(crate) fn fail(&self, address: u64, what: &str) {
        self.note(address, what, false);
    }

    /// Gives up because a record is temporarily unavailable, which is not corruption.
    pub(crate) fn abandon(&self) {
        self.is_abandoned.store(true, Ordering::Release);
    }

    pub(crate) fn is_abandoned(&self) -> bool {
        self.is_abandoned.load(Ordering::Acquire)
    }

    fn note(&self, record: u64, what: &str, is_permanent: bool) {
        let new = || Unreadable { record, what: what.to_owned(), is_permanent };
        self.unreadable.lock().get_or_insert_with(new);
    }

    pub(crate) fn take(&self, address: u64, (header, key, value): (Header, &[u8], &[u8])) {
        let Source::Chain { records, progress } = &self.source else { return };
        // A shared record may have any key. The address, which its checksum covers, identifies it.
        let shared = || !records.shared_members().is_empty() && records.contain(address);
        let is_ours = header.space == self.value.space && *key == *self.key;
        let value = match header.kind {
            _ if !is_ours && !shared() => Err("the record belongs to another key"),
            Kind::PutCompressed => decompress(value, MAX_VALUE),
            _ => Ok(value.to_vec()),
        };
        match value {
            Ok(value) => {
                progress.values.lock().insert(address, (Meta::of(&header).flags, value));
            }
            Err(what) => self.note(address, what, true),
        }
    }

    /// The first unreadable record, if any: its address, the error, and whether its bytes are as
    /// they were written.
    pub(crate) fn unreadable(&self) -> Option<(u64, String, bool)> {
        let unreadable = self.unreadable.lock();
        unreadable.as_ref().map(|it| (it.record, it.what.clone(), it.is_permanent))
    }

    /// The records that are to be read next.
    pub(crate) fn next_window(&self) -> &[Member] {
        let Source::Chain { records, progress } = &self.source else { return &[] };
        let mut window = progress.window.lock();
        let (rest, mut bytes) = (&records.sources()[window.end..], 0);
        let fits = |member: &&Member| {
            let before = bytes;
            bytes += member.weight();
            before < READ_WINDOW_BYTES
        };
        let count = rest.iter().take_while(fits).count();
        *window = window.end..window.end + count;
        &rest[..count]
    }

    /// The length of the image that has been decoded from a chain's records.
    pub(crate) fn image_len(&self) -> u64 {
        match &self.source {
            Source::Record(image) => image.len() as u64,
            Source::Chain { progress, .. } => progress.image_len.load(Ordering::Relaxed),
        }
    }

    /// Decodes the records of the window. Returns the object if they were the last.
    ///
    /// # Errors
    /// The records are malformed, or some could not be read.
    pub(crate) fn decode(&self, codec: &dyn Codec) -> Result<Option<Box<dyn Object>>, Malformed> {
        let (records, progress) = match &self.source {
            Source::Record(image) => return codec.decode(self.meta, image).map(Some),
            Source::Chain { records, progress } => (records, progress),
        };
        let mut values = std::mem::take(&mut *progress.values.lock());
        let (window, mut assembly) = (progress.window.lock().clone(), progress.assembly.lock());
        let (sources, parts) = (records.sources(), records.parts().len());
        for at in window.clone() {
            let (flags, value) = values.remove(&sources[at].address()).ok_or(Malformed)?;
            if at >= parts {
                assembly.add_delta(&value)?;
                continue;
            }
            let (meta, image_len) = (Meta { flags, ..self.meta }, records.image_len as usize);
            let part = ImagePart { meta, is_first: at == 0, is_last: at + 1 == parts, image_len };
            assembly.add_part(codec, part, &value)?;
            progress.image_len.fetch_add(value.len() as u64, Ordering::Relaxed);
        }
        if window.end < sources.len() {
            return Ok(None);
        }
        std::mem::take(&mut *assembly).finish().map(Some)
    }
}
