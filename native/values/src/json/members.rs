//! The members of a JSON object. Objects with the same names in the same order share those.

use std::cell::RefCell;
use std::sync::LazyLock;

use triomphe::Arc;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::node::{Node, allocated, shared_bytes};
use super::table::SEED;
use super::{Json, MemberTable, Text};

/// An object within both limits is a list of values, which is rebuilt when its names change.
const MAX_NARROW_LEN: usize = 64;
const MAX_NARROW_NAME_BYTES: usize = 2048;
/// The lists of names that a thread remembers. Each takes less than 6 KiB.
const RECENT_LAYOUTS: usize = 32;

static EMPTY: LazyLock<Members> = LazyLock::new(|| Members(Node::new(None, std::iter::empty())));

thread_local! {
    /// Lets objects share their names already while a document is read.
    static RECENT: RefCell<[Option<Arc<Layout>>; RECENT_LAYOUTS]> = RefCell::default();
}

/// Names and values, in the order of a [`MemberTable`]. An empty object has no layout.
#[derive(Clone, Debug)]
pub struct Members(Node<Option<Arc<Layout>>, Json>);

#[derive(Clone, Debug)]
pub(super) enum Layout {
    /// The values are the node's items.
    Narrow {
        hash: u64,
        names: Box<[Text]>,
    },
    Wide(Box<MemberTable>),
}

impl Layout {
    fn narrow(table: &MemberTable) -> Arc<Layout> {
        let names = || table.entries.iter().map(|(name, _)| name);
        let hash = names().fold(*SEED, |seed, name| xxh3_64_with_seed(name.as_bytes(), seed));
        RECENT.with_borrow_mut(|recent| match &mut recent[hash as usize % RECENT_LAYOUTS] {
            Some(layout) if layout.names().iter().eq(names()) => layout.clone(),
            slot => {
                let layout = Layout::Narrow { hash, names: names().cloned().collect() };
                slot.insert(Arc::new(layout)).clone()
            }
        })
    }

    /// Those that objects can share.
    pub(super) fn names(&self) -> &[Text] {
        if let Layout::Narrow { names, .. } = self { names } else { &[] }
    }

    /// The hash of [`Layout::names`].
    pub(super) fn hash(&self) -> u64 {
        if let Layout::Narrow { hash, .. } = self { *hash } else { 0 }
    }

    pub(super) fn heap_bytes(&self) -> usize {
        shared_bytes::<Layout>()
            + match self {
                Layout::Narrow { names, .. } => {
                    allocated(size_of_val(&**names))
                        + names.iter().map(Text::heap_bytes).sum::<usize>()
                }
                Layout::Wide(table) => allocated(size_of::<MemberTable>()) + table.heap_bytes(),
            }
    }
}

fn is_narrow(table: &MemberTable) -> bool {
    table.len() <= MAX_NARROW_LEN
        && table.iter().map(|(name, _)| name.len()).sum::<usize>() <= MAX_NARROW_NAME_BYTES
}

/// The table of a wide object, which is copied if it is shared.
fn table_mut(layout: &mut Option<Arc<Layout>>) -> Option<&mut MemberTable> {
    match Arc::make_mut(layout.as_mut().filter(|it| it.names().is_empty())?) {
        Layout::Wide(table) => Some(table),
        Layout::Narrow { .. } => None,
    }
}

impl Default for Members {
    fn default() -> Members {
        EMPTY.clone()
    }
}

impl From<MemberTable> for Members {
    fn from(mut table: MemberTable) -> Members {
        if table.is_empty() {
            return Members::default();
        }
        if is_narrow(&table) {
            let layout = Layout::narrow(&table);
            return Members(Node::new(Some(layout), table.entries.into_iter().map(|it| it.1)));
        }
        table.entries.shrink_to_fit();
        Members(Node::new(Some(Arc::new(Layout::Wide(Box::new(table)))), std::iter::empty()))
    }
}

impl Members {
    /// How many there are.
    pub fn len(&self) -> usize {
        self.table().map_or(self.0.items().len(), MemberTable::len)
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.0.header().is_none()
    }

    /// All of them, in order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&str, &Json)> {
        (0..self.len()).map(|place| self.at(place).expect("an index within the object"))
    }

    /// The member at an index.
    #[inline]
    pub fn at(&self, place: usize) -> Option<(&str, &Json)> {
        match self.0.header().as_deref()? {
            Layout::Narrow { names, .. } => Some((names.get(place)?, self.0.items().get(place)?)),
            Layout::Wide(table) => table.at(place),
        }
    }

    /// A value by name.
    pub fn get(&self, name: &str) -> Option<&Json> {
        self.entry(name).map(|(_, value)| value)
    }

    /// A member by name.
    pub fn entry(&self, name: &str) -> Option<(&str, &Json)> {
        self.at(self.place(name)?)
    }

    pub(super) fn place(&self, name: &str) -> Option<usize> {
        match self.0.header().as_deref()? {
            Layout::Narrow { names, .. } => names.iter().position(|other| &**other == name),
            Layout::Wide(table) => table.place(name),
        }
    }

    fn table(&self) -> Option<&MemberTable> {
        if let Layout::Wide(table) = self.0.header().as_deref()? { Some(table) } else { None }
    }

    /// Its layout, if other objects can have the same.
    pub(super) fn shared_layout(&self) -> Option<&Arc<Layout>> {
        self.0.header().as_ref().filter(|layout| !layout.names().is_empty())
    }

    /// The memory of its names, if only it and the thread's recent layouts have them.
    pub(super) fn new_layout_bytes(&self) -> usize {
        self.shared_layout().filter(|it| Arc::count(it) <= 2).map_or(0, |it| it.heap_bytes())
    }

    /// Replaces its layout by one with the same names.
    pub(super) fn share(&mut self, layout: Arc<Layout>) {
        self.0.change(|own, _| *own = Some(layout));
    }

    /// Its memory, without a shared layout and what the values point to.
    pub(super) fn heap_bytes(&self) -> usize {
        match self.0.header().as_deref() {
            None => 0,
            Some(Layout::Narrow { .. }) => self.0.heap_bytes(),
            Some(wide) => self.0.heap_bytes() + wide.heap_bytes(),
        }
    }

    /// Changes the value at an index, which must exist.
    pub(super) fn change<R>(&mut self, place: usize, change: impl FnOnce(&mut Json) -> R) -> R {
        self.0.change(|layout, values| match table_mut(layout) {
            Some(table) => change(&mut table.entries[place].1),
            None => change(&mut values[place]),
        })
    }

    /// Adds, removes or moves one member.
    pub(super) fn rearrange(&mut self, change: impl FnOnce(&mut MemberTable)) {
        if self.table().is_none() {
            let mut table = MemberTable::with_capacity(self.len() + 1);
            self.iter().for_each(|(name, value)| _ = table.insert(name, value.clone()));
            change(&mut table);
            *self = table.into();
            return;
        }
        let narrowed = self.0.change(|layout, _| {
            let table = table_mut(layout)?;
            let capacity = table.entries.capacity();
            change(table);
            table.fit(capacity);
            is_narrow(table).then(|| std::mem::take(table))
        });
        if let Some(table) = narrowed {
            *self = table.into();
        }
    }
}

/// Objects are equal whatever the order of their members.
impl PartialEq for Members {
    fn eq(&self, other: &Members) -> bool {
        self.len() == other.len() && self.iter().all(|(name, value)| other.get(name) == Some(value))
    }
}
