//! The set of function libraries, and changes to it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ferric_lua::Registered;
use ferric_rdb::functions;
use ferric_runtime::random::{HashMap, HashSet};

use super::MAX_BYTES;
use super::shebang::Flags;
use super::source::Hints;

/// A function library.
pub struct Library {
    pub name: Vec<u8>,
    /// The whole source text.
    pub code: Vec<u8>,
    /// Identifies the library in interpreters. A reloaded library gets a new ID and new functions.
    pub(super) id: u64,
    /// A hash of the text, which is the same on all nodes.
    pub(super) digest: u64,
    /// The length of the shebang line, which is not Lua.
    pub(super) start: usize,
    pub functions: Vec<Function>,
}

/// A function of a library.
pub struct Function {
    pub name: String,
    pub description: Option<Vec<u8>>,
    /// The names of its flags.
    pub flag_names: Vec<String>,
    pub(super) flags: Flags,
    pub(super) hints: Hints,
}

impl From<Registered> for Function {
    fn from(registered: Registered) -> Function {
        let mut flags = Flags::default();
        for name in &registered.flags {
            flags.add(name.as_bytes());
        }
        let Registered { name, description, flags: flag_names, .. } = registered;
        Function { name, description, flag_names, flags, hints: Hints::default() }
    }
}

/// A function, and the library that it belongs to.
#[derive(Clone)]
pub struct Member {
    pub library: Arc<Library>,
    index: usize,
}

impl Member {
    pub fn function(&self) -> &Function {
        &self.library.functions[self.index]
    }
}

/// All libraries.
#[derive(Clone, Default)]
pub struct Libraries {
    by_name: BTreeMap<Vec<u8>, Arc<Library>>,
    /// All functions by their names, in lower case.
    functions: HashMap<Vec<u8>, Member>,
    /// The size of the libraries' texts, in bytes.
    bytes: usize,
    /// The exclusive or of the libraries' digests.
    digests: u64,
    pub(super) version: u64,
    /// The store has all libraries in one value.
    pub(super) is_packed: bool,
}

/// A change of the libraries.
pub enum LibraryChange<'c> {
    /// Adds libraries atomically. `replace` overwrites those with the same names, and `clear`
    /// removes all existing ones.
    Add { libraries: Vec<Library>, replace: bool, clear: bool },
    /// Removes the library with this name.
    Remove(&'c [u8]),
    /// Removes all libraries.
    Clear,
}

impl Libraries {
    /// The libraries, in the order of their names.
    pub fn all(&self) -> impl ExactSizeIterator<Item = &Arc<Library>> {
        self.by_name.values()
    }

    /// The size of the libraries' texts, in bytes.
    pub fn text_bytes(&self) -> usize {
        self.bytes
    }

    /// The number of functions in all libraries.
    pub fn function_count(&self) -> usize {
        self.functions.len()
    }

    /// Finds a function by name, ignoring case.
    pub fn function(&self, name: &[u8]) -> Option<&Member> {
        self.functions.get(&name.to_ascii_lowercase())
    }

    /// Whether there is a library of this name.
    pub fn has(&self, name: &[u8]) -> bool {
        self.by_name.contains_key(name)
    }

    /// Whether there is a library with exactly this text.
    pub fn has_text(&self, code: &[u8]) -> bool {
        self.all().any(|library| library.code == code)
    }

    /// Whether the libraries are already as a change would leave them. One that clears never is.
    pub fn reflects(&self, change: &LibraryChange<'_>) -> bool {
        match change {
            LibraryChange::Add { libraries, clear, .. } => {
                !clear && libraries.iter().all(|library| self.has_text(&library.code))
            }
            LibraryChange::Remove(name) => !self.has(name),
            LibraryChange::Clear => false,
        }
    }

    /// Counts the changes in this store.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// A hash of all texts, which is never 0.
    pub fn digest(&self) -> u64 {
        self.digests | 1
    }

    /// Checks that a change is valid.
    ///
    /// # Errors
    /// The error line.
    pub fn check(&self, change: &LibraryChange<'_>) -> Result<(), Vec<u8>> {
        let (libraries, replace, clear) = match change {
            LibraryChange::Add { libraries, replace, clear } => (libraries, *replace, *clear),
            LibraryChange::Remove(name) if !self.has(name) => {
                return Err(b"ERR Library not found".to_vec());
            }
            LibraryChange::Remove(_) | LibraryChange::Clear => return Ok(()),
        };
        let (mut names, mut functions) = (BTreeSet::new(), HashSet::default());
        let mut bytes = if clear { 0 } else { self.bytes };
        for library in libraries {
            names.insert(library.name.as_slice());
            bytes += library.code.len();
            if let Some(old) = self.by_name.get(&library.name).filter(|_| !clear) {
                bytes -= old.code.len();
                if !replace {
                    let name = library.name.as_slice();
                    return Err([b"ERR Library ", name, b" already exists"].concat());
                }
            }
        }
        for Function { name, .. } in libraries.iter().flat_map(|library| &library.functions) {
            let stays = |member: &&Member| !clear && !names.contains(&*member.library.name);
            let is_taken = self.function(name.as_bytes()).filter(stays).is_some();
            if !functions.insert(name.to_ascii_lowercase()) || is_taken {
                return Err(format!("ERR Function {name} already exists").into_bytes());
            }
        }
        if bytes > MAX_BYTES {
            return Err(b"OOM function libraries exceed their memory limit; remove some with FUNCTION DELETE".to_vec());
        }
        Ok(())
    }

    /// Applies a change that has been checked.
    pub fn apply(&mut self, change: LibraryChange<'_>) {
        match change {
            LibraryChange::Remove(name) => self.remove(name),
            LibraryChange::Clear => self.clear(),
            LibraryChange::Add { libraries, clear, .. } => {
                if clear {
                    self.clear();
                }
                for library in libraries {
                    self.remove(&library.name);
                    self.insert(Arc::new(library));
                }
            }
        }
        self.version += 1;
        self.is_packed = false;
    }

    fn insert(&mut self, library: Arc<Library>) {
        for (index, Function { name, .. }) in library.functions.iter().enumerate() {
            let member = Member { library: Arc::clone(&library), index };
            self.functions.insert(name.to_ascii_lowercase().into_bytes(), member);
        }
        self.bytes += library.code.len();
        self.digests ^= library.digest;
        self.by_name.insert(library.name.clone(), library);
    }

    fn remove(&mut self, name: &[u8]) {
        let Some(library) = self.by_name.remove(name) else { return };
        self.bytes -= library.code.len();
        self.digests ^= library.digest;
        for function in &library.functions {
            self.functions.remove(function.name.to_ascii_lowercase().as_bytes());
        }
    }

    fn clear(&mut self) {
        self.by_name.clear();
        self.functions.clear();
        (self.bytes, self.digests) = (0, 0);
    }

    /// The libraries' texts in Redis's serialization format, concatenated.
    pub fn texts(&self) -> Vec<u8> {
        functions::write(self.all().map(|library| library.code.as_slice()))
    }
}
