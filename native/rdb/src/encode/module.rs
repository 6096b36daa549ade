//! Values of modules; [`crate::module`] describes their form.

use super::Writer;
use super::file::MAX_COMPRESSED;
use crate::kind::MODULE_2;
use crate::module::{self, ModuleType};

/// Writes the parts of a module's value, which [`ModuleWriter::end`] completes.
#[derive(Debug)]
#[must_use]
pub struct ModuleWriter<'w>(&'w mut Writer);

impl Writer {
    /// Begins a value of a module.
    pub fn module(&mut self, module_type: &ModuleType) -> ModuleWriter<'_> {
        self.put_type(MODULE_2);
        self.put_count(module_type.id().unwrap_or_default());
        ModuleWriter(self)
    }
}

impl ModuleWriter<'_> {
    /// Integers. Redis stores signed ones in the same way.
    pub fn unsigned(&mut self, numbers: impl IntoIterator<Item = u64>) {
        for number in numbers {
            self.0.put_count(module::UNSIGNED);
            self.0.put_count(number);
        }
    }

    /// Doubles.
    pub fn doubles(&mut self, numbers: impl IntoIterator<Item = f64>) {
        for number in numbers {
            self.0.put_count(module::DOUBLE);
            self.0.put_raw(&number.to_le_bytes());
        }
    }

    /// A string.
    pub fn string(&mut self, value: &[u8]) {
        self.0.put_count(module::STRING);
        self.0.put_string(value);
    }

    /// A string of `len` bytes. `append` is given the offset and length of each chunk.
    pub fn string_in_chunks(&mut self, len: usize, append: impl Fn(usize, usize, &mut Vec<u8>)) {
        let mut chunk = Vec::new();
        if self.0.file.is_none() || len <= MAX_COMPRESSED {
            append(0, len, &mut chunk);
            return self.string(&chunk);
        }
        self.0.put_count(module::STRING);
        self.0.put_count(len as u64);
        for at in (0..len).step_by(MAX_COMPRESSED) {
            chunk.clear();
            append(at, MAX_COMPRESSED.min(len - at), &mut chunk);
            self.0.put_raw(&chunk);
        }
    }

    /// Completes the value.
    pub fn end(self) {
        self.0.put_count(module::END);
    }
}
