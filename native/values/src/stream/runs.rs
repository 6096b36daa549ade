//! A sorted sequence: a B+ tree whose leaves are *runs* of elements.
//!
//! A clone takes constant time and shares all nodes. A change copies the shared nodes on its path.

use std::borrow::Borrow;

use triomphe::Arc;

use super::{Id, Name};

/// Maximum children of a branch. Few, because copying it updates each child's reference count.
const MAX_CHILDREN: usize = if cfg!(test) { 4 } else { 16 };

/// [`Ordered::MAX_RUN`] for elements with reference counts, for the same reason.
pub(super) const SHORT_RUN: usize = 16;

/// An element with a unique sort key.
pub trait Ordered: Clone {
    /// What elements are compared and found by.
    type Key: Ord + ?Sized;
    /// The key as an element holds it.
    type OwnedKey: Borrow<Self::Key> + Clone;

    /// Maximum elements per run. A shared run is copied as a whole before it changes.
    const MAX_RUN: usize = 128;

    /// The element's sort key.
    fn key(&self) -> &Self::OwnedKey;
}

impl Ordered for Id {
    type Key = Id;
    type OwnedKey = Id;

    fn key(&self) -> &Id {
        self
    }
}

/// A value that is found by its name.
#[derive(Clone)]
pub(super) struct Named<V> {
    pub name: Name,
    pub value: V,
}

impl<V: Clone> Ordered for Named<V> {
    type Key = [u8];
    type OwnedKey = Name;
    const MAX_RUN: usize = SHORT_RUN;

    fn key(&self) -> &Name {
        &self.name
    }
}

/// A value that is found by its number.
#[derive(Clone)]
pub(super) struct Numbered<V> {
    pub number: u64,
    pub value: V,
}

impl<V: Clone> Ordered for Numbered<V> {
    type Key = u64;
    type OwnedKey = u64;
    const MAX_RUN: usize = SHORT_RUN;

    fn key(&self) -> &u64 {
        &self.number
    }
}

/// A sorted sequence.
#[derive(Clone)]
pub struct Runs<T: Ordered> {
    root: Option<Arc<Node<T>>>,
    len: usize,
}

impl<T: Ordered> Default for Runs<T> {
    fn default() -> Runs<T> {
        Runs { root: None, len: 0 }
    }
}

/// None is empty, and all runs are equally deep. Only a full root adds a level, so the recursions
/// below are as deep as the logarithm of the number of insertions at most.
#[derive(Clone)]
enum Node<T: Ordered> {
    Run(Vec<T>),
    Branch(Vec<Child<T>>),
}

#[derive(Clone)]
struct Child<T: Ordered> {
    /// The smallest key below it.
    first: T::OwnedKey,
    node: Arc<Node<T>>,
}

impl<T: Ordered> Child<T> {
    fn of(node: Arc<Node<T>>) -> Child<T> {
        Child { first: node.first_key().clone(), node }
    }

    /// Follows a change of its node, which must not be empty.
    fn update_first(&mut self) {
        let first = self.node.first_key();
        if plain::<T>(first) != plain::<T>(&self.first) {
            self.first = first.clone();
        }
    }
}

#[inline]
fn plain<T: Ordered>(key: &T::OwnedKey) -> &T::Key {
    key.borrow()
}

#[inline]
fn key_of<T: Ordered>(item: &T) -> &T::Key {
    plain::<T>(item.key())
}

/// The index of the child that holds `key`, or would hold it.
#[inline]
fn child_of<T: Ordered>(children: &[Child<T>], key: &T::Key) -> usize {
    let starts_by = |child: &Child<T>| plain::<T>(&child.first) <= key;
    // Most often it is the last.
    if children.last().is_some_and(starts_by) {
        return children.len() - 1;
    }
    children.partition_point(starts_by).saturating_sub(1)
}

/// The index of the element with this key, or else its insertion point.
#[inline]
fn search<T: Ordered>(items: &[T], key: &T::Key) -> Result<usize, usize> {
    if items.last().is_some_and(|last| key_of(last) < key) {
        return Err(items.len());
    }
    items.binary_search_by(|item| key_of(item).cmp(key))
}

/// The number of elements that are not after `key`.
#[inline]
fn count_through<T: Ordered>(items: &[T], key: &T::Key) -> usize {
    search(items, key).map_or_else(|at| at, |at| at + 1)
}

/// Inserts into a node's entries, and returns their second part if there were `max` already.
fn insert_or_split<E>(entries: &mut Vec<E>, at: usize, entry: E, max: usize) -> Option<Vec<E>> {
    if entries.len() < max {
        entries.insert(at, entry);
        return None;
    }
    // Appending leaves full nodes.
    let split = if at == entries.len() { at } else { entries.len() / 2 };
    let mut rest = entries.split_off(split);
    if at < split {
        entries.insert(at, entry);
    } else {
        rest.insert(at - split, entry);
    }
    entries.shrink_to_fit();
    Some(rest)
}

impl<T: Ordered> Node<T> {
    fn first_key(&self) -> &T::OwnedKey {
        match self {
            Node::Run(items) => items[0].key(),
            Node::Branch(children) => &children[0].first,
        }
    }

    fn is_empty(&self) -> bool {
        match self {
            Node::Run(items) => items.is_empty(),
            Node::Branch(children) => children.is_empty(),
        }
    }

    /// The run to which `choose` leads, which picks a child of each branch.
    #[inline]
    fn descend<'n>(&'n self, mut choose: impl FnMut(&'n [Child<T>]) -> usize) -> &'n [T] {
        let mut node = self;
        loop {
            match node {
                Node::Run(items) => return items,
                Node::Branch(children) => node = &children[choose(children)].node,
            }
        }
    }

    /// Mutable [`Node::descend`].
    #[inline]
    fn descend_mut(&mut self, choose: impl Fn(&[Child<T>]) -> usize) -> &mut [T] {
        let mut node = self;
        loop {
            match node {
                Node::Run(items) => return items,
                Node::Branch(children) => {
                    let at = choose(children);
                    node = Arc::make_mut(&mut children[at].node);
                }
            }
        }
    }

    fn first_run(&self) -> &[T] {
        self.descend(|_| 0)
    }

    fn last_run(&self) -> &[T] {
        self.descend(|children| children.len() - 1)
    }

    /// Returns the new right sibling if the node was split.
    fn insert(&mut self, item: T, replaced: &mut Option<T>) -> Option<Node<T>> {
        match self {
            Node::Run(items) => match search(items, key_of(&item)) {
                Ok(at) => {
                    *replaced = Some(std::mem::replace(&mut items[at], item));
                    None
                }
                Err(at) => insert_or_split(items, at, item, T::MAX_RUN).map(Node::Run),
            },
            Node::Branch(children) => {
                let at = child_of(children, key_of(&item));
                let sibling = Arc::make_mut(&mut children[at].node).insert(item, replaced);
                // A smaller key is only ever added below the first child.
                if at == 0 {
                    children[at].update_first();
                }
                let sibling = Child::of(Arc::new(sibling?));
                insert_or_split(children, at + 1, sibling, MAX_CHILDREN).map(Node::Branch)
            }
        }
    }

    /// May leave the node empty.
    fn remove(&mut self, key: &T::Key) -> Option<T> {
        let children = match self {
            Node::Run(items) => return Some(items.remove(search(items, key).ok()?)),
            Node::Branch(children) => children,
        };
        let at = child_of(children, key);
        let item = Arc::make_mut(&mut children[at].node).remove(key)?;
        if children[at].node.is_empty() {
            children.remove(at);
            return Some(item);
        }
        children[at].update_first();
        if at > 0 && children[at - 1].node.fits_with(&children[at].node) {
            let second = Arc::unwrap_or_clone(children.remove(at).node);
            Arc::make_mut(&mut children[at - 1].node).append(second);
        }
        Some(item)
    }

    /// Whether both would be at most half full together. They are joined then, so that small nodes
    /// do not accumulate.
    fn fits_with(&self, other: &Node<T>) -> bool {
        match (self, other) {
            (Node::Run(one), Node::Run(other)) => one.len() + other.len() <= T::MAX_RUN / 2,
            (Node::Branch(one), Node::Branch(other)) => one.len() + other.len() <= MAX_CHILDREN / 2,
            _ => false,
        }
    }

    fn append(&mut self, other: Node<T>) {
        match (self, other) {
            (Node::Run(one), Node::Run(other)) => one.extend(other),
            (Node::Branch(one), Node::Branch(other)) => one.extend(other),
            _ => unreachable!("siblings are equally deep"),
        }
    }
}

impl<T: Ordered> Runs<T> {
    /// Number of elements.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The smallest element.
    pub fn first(&self) -> Option<&T> {
        self.root.as_ref()?.first_run().first()
    }

    /// The greatest element.
    pub fn last(&self) -> Option<&T> {
        self.root.as_ref()?.last_run().last()
    }

    /// Mutable access to the greatest element. Its key must not change.
    pub fn last_mut(&mut self) -> Option<&mut T> {
        Arc::make_mut(self.root.as_mut()?).descend_mut(|children| children.len() - 1).last_mut()
    }

    /// The element with this key.
    pub fn get(&self, key: impl Borrow<T::Key>) -> Option<&T> {
        let items = self.run_of(key.borrow());
        items.get(search(items, key.borrow()).ok()?)
    }

    /// Mutable [`Runs::get`]. The element's key must not change.
    pub fn get_mut(&mut self, key: impl Borrow<T::Key>) -> Option<&mut T> {
        let key = key.borrow();
        let root = Arc::make_mut(self.root.as_mut()?);
        let items = root.descend_mut(|children| child_of(children, key));
        items.get_mut(search(items, key).ok()?)
    }

    /// The last element that is not after `key`.
    pub fn floor(&self, key: impl Borrow<T::Key>) -> Option<&T> {
        let items = self.run_of(key.borrow());
        items[..count_through(items, key.borrow())].last()
    }

    /// Inserts an element and returns the one that it replaces.
    pub fn insert(&mut self, item: T) -> Option<T> {
        let Some(root) = &mut self.root else {
            *self = Runs { root: Some(Arc::new(Node::Run(vec![item]))), len: 1 };
            return None;
        };
        let mut replaced = None;
        if let Some(sibling) = Arc::make_mut(root).insert(item, &mut replaced) {
            let children = vec![Child::of(Arc::clone(root)), Child::of(Arc::new(sibling))];
            *root = Arc::new(Node::Branch(children));
        }
        self.len += usize::from(replaced.is_none());
        replaced
    }

    /// Removes the element with this key.
    pub fn remove(&mut self, key: impl Borrow<T::Key>) -> Option<T> {
        let root = self.root.as_mut()?;
        let item = Arc::make_mut(root).remove(key.borrow())?;
        while let Node::Branch(children) = &**root
            && let [only] = &children[..]
        {
            *root = Arc::clone(&only.node);
        }
        self.len -= 1;
        if self.len == 0 {
            self.root = None;
        }
        Some(item)
    }

    /// Keeps the elements that `keep` accepts. It visits and copies all.
    pub fn retain(&mut self, mut keep: impl FnMut(&T) -> bool) {
        for item in std::mem::take(self).iter().filter(|item| keep(item)) {
            self.insert(item.clone());
        }
    }

    /// The elements that are not before `key`, in order.
    pub fn from(&self, key: impl Borrow<T::Key>) -> Iter<'_, T> {
        let run = self.run_of(key.borrow());
        let (Ok(at) | Err(at)) = search(run, key.borrow());
        Iter { runs: self, run, at }
    }

    /// [`Runs::from`], and the element before `key`.
    pub fn from_floor(&self, key: impl Borrow<T::Key>) -> Iter<'_, T> {
        let run = self.run_of(key.borrow());
        Iter { runs: self, run, at: count_through(run, key.borrow()).saturating_sub(1) }
    }

    /// All elements in order.
    pub fn iter(&self) -> Iter<'_, T> {
        Iter { runs: self, run: self.run_after(None), at: 0 }
    }

    /// [`Runs::iter`] with a known length.
    pub fn counted(&self) -> impl ExactSizeIterator<Item = &T> {
        let mut items = self.iter();
        (0..self.len).map(move |_| items.next().expect("as many as the length"))
    }

    /// The elements that are not after `key`, the greatest first.
    pub fn back_from(&self, key: impl Borrow<T::Key>) -> impl Iterator<Item = &T> {
        let run = self.run_of(key.borrow());
        let last = &run[..count_through(run, key.borrow())];
        // The next run is searched only once it is needed.
        let mut rest = last.iter();
        let mut first = last.first();
        std::iter::from_fn(move || {
            if rest.len() == 0 {
                let run = self.run_before(key_of(first?));
                first = run.first();
                rest = run.iter();
            }
            rest.next_back()
        })
    }

    /// The runs in order.
    pub fn runs(&self) -> impl Iterator<Item = &[T]> {
        let next = |run: &&[T]| Some(self.run_after(Some(key_of(run.last()?))));
        std::iter::successors(Some(self.run_after(None)), next).filter(|run| !run.is_empty())
    }

    /// The elements after `previous` up to the end of a run, or else the first run. Empty only at
    /// the end. For callers that read the sequence incrementally.
    pub fn run_after(&self, previous: Option<&T::Key>) -> &[T] {
        let Some(root) = &self.root else { return &[] };
        let Some(key) = previous else { return root.first_run() };
        let mut next = None;
        let run = root.descend(|children| {
            let at = child_of(children, key);
            next = children.get(at + 1).or(next);
            at
        });
        match &run[count_through(run, key)..] {
            [] => next.map_or(&[], |next| next.node.first_run()),
            rest => rest,
        }
    }

    /// The run before the one that holds `key`; empty if there is none.
    fn run_before(&self, key: &T::Key) -> &[T] {
        let Some(root) = &self.root else { return &[] };
        let mut before = None;
        root.descend(|children| {
            let at = child_of(children, key);
            before = children[..at].last().or(before);
            at
        });
        before.map_or(&[], |before| before.node.last_run())
    }

    /// The run that holds `key`, or would hold it. Empty only if there are no elements.
    #[inline]
    fn run_of(&self, key: &T::Key) -> &[T] {
        self.root.as_ref().map_or(&[], |root| root.descend(|children| child_of(children, key)))
    }
}

/// Elements in order.
pub struct Iter<'a, T: Ordered> {
    runs: &'a Runs<T>,
    /// Empty at the end.
    run: &'a [T],
    at: usize,
}

impl<'a, T: Ordered> Iterator for Iter<'a, T> {
    type Item = &'a T;

    #[inline]
    fn next(&mut self) -> Option<&'a T> {
        if self.at == self.run.len() {
            self.run = self.runs.run_after(Some(key_of(self.run.last()?)));
            self.at = 0;
        }
        let item = self.run.get(self.at)?;
        self.at += 1;
        Some(item)
    }
}

#[cfg(test)]
mod tests;
