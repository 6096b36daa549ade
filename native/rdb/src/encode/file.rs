//! Writes RDB files, passing the output to a sink in chunks while values are being written.

use std::fmt;
use std::io::{self, Write};

use super::Writer;
use crate::CRC;
use crate::file::{AUX, DATABASE, END, EXPIRY_MS, RESIZE};
use crate::kind::VALKEY;

/// Bytes that are buffered before they are written to the sink.
const BUFFER_BYTES: usize = 128 << 10;

/// Longer strings in a file are not compressed, because that would require a copy.
pub(super) const MAX_COMPRESSED: usize = 4 << 20;

/// The destination of a file.
pub(super) struct Output {
    sink: Box<dyn Write + Send>,
    checksum: crc::Digest<'static, u64, crc::Table<16>>,
    /// The first error. Nothing is written after it.
    error: Option<io::Error>,
    /// The name and expiry time of the next value. A payload has none.
    key: Option<Vec<u8>>,
    expiry_ms: u64,
}

impl fmt::Debug for Output {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Output").field("error", &self.error).finish_non_exhaustive()
    }
}

impl Output {
    fn write(&mut self, bytes: &[u8]) {
        if self.error.is_none() {
            self.checksum.update(bytes);
            self.error = self.sink.write_all(bytes).err();
        }
    }
}

impl Writer {
    /// Begins a file of this version of the format. Each value needs a [`Writer::key`] before it.
    pub fn file(version: u16, sink: Box<dyn Write + Send>) -> Writer {
        let head = match VALKEY.contains(&version) {
            true => format!("VALKEY{version:03}"),
            false => format!("REDIS{version:04}"),
        };
        Writer { out: head.into_bytes(), is_uncompressed: false, ..Writer::payload(sink) }
    }

    /// Begins an uncompressed payload for RESTORE that need not fit in memory.
    pub fn payload(sink: Box<dyn Write + Send>) -> Writer {
        let output = Output { sink, checksum: CRC.digest(), error: None, key: None, expiry_ms: 0 };
        Writer { file: Some(Box::new(output)), ..Writer::uncompressed(0) }
    }

    /// Writes an auxiliary field: metadata about the file.
    pub fn auxiliary(&mut self, name: &str, value: impl AsRef<[u8]>) {
        self.out.push(AUX);
        self.put_string(name.as_bytes());
        self.put_string(value.as_ref());
    }

    /// The following keys belong to this database. The counts help a reader to size its tables.
    pub fn database(&mut self, number: u64, keys: u64, expiring: u64) {
        self.out.push(DATABASE);
        self.put_count(number);
        self.out.push(RESIZE);
        self.put_count(keys);
        self.put_count(expiring);
    }

    /// Names the next value. `expiry_ms` is a Unix time, or 0 for never.
    pub fn key(&mut self, name: &[u8], expiry_ms: u64) {
        if let Some(file) = &mut self.file {
            file.key = Some(name.to_vec());
            file.expiry_ms = expiry_ms;
        }
    }

    /// Whether it writes a file.
    pub fn is_file(&self) -> bool {
        self.file.is_some()
    }

    /// Whether a write to the sink has failed, so that writing more is pointless.
    pub fn has_failed(&self) -> bool {
        self.file.as_ref().is_some_and(|file| file.error.is_some())
    }

    /// Ends the file with its checksum.
    ///
    /// # Errors
    /// The first error of the sink.
    pub fn end_file(self) -> io::Result<()> {
        self.end_with(&[END])
    }

    /// Ends a [payload](Writer::payload) with this version of the format and its checksum.
    ///
    /// # Errors
    /// The first error of the sink.
    pub fn end_payload(self, version: u16) -> io::Result<()> {
        self.end_with(&version.to_le_bytes())
    }

    fn end_with(mut self, last: &[u8]) -> io::Result<()> {
        let Some(mut file) = self.file.take() else { return Ok(()) };
        self.out.extend_from_slice(last);
        file.write(&self.out);
        let Output { mut sink, checksum, error, .. } = *file;
        error.map_or(Ok(()), Err)?;
        sink.write_all(&checksum.finalize().to_le_bytes())?;
        sink.flush()
    }

    /// Writes a value's type. In a file, it comes between the expiry time and the key.
    pub(super) fn put_type(&mut self, byte: u8) {
        let Some(mut file) = self.file.take() else { return self.out.push(byte) };
        if file.expiry_ms != 0 {
            self.out.push(EXPIRY_MS);
            self.put_u64_le(file.expiry_ms);
        }
        self.out.push(byte);
        if let Some(key) = file.key.take() {
            self.put_string(&key);
        }
        self.file = Some(file);
    }

    /// Appends bytes. For a file, flushes the buffer to the sink when it is full.
    pub(super) fn put_raw(&mut self, bytes: &[u8]) {
        match &mut self.file {
            Some(file) if self.out.len() + bytes.len() >= BUFFER_BYTES => {
                file.write(&self.out);
                self.out.clear();
                if bytes.len() < BUFFER_BYTES {
                    self.out.extend_from_slice(bytes);
                } else {
                    file.write(bytes);
                }
            }
            _ => self.out.extend_from_slice(bytes),
        }
    }
}
