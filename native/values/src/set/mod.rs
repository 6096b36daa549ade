//! Sets.
//!
//! ```text
//! image:   0 · number: number of members · members, each with its length
//!      or  width (2, 4 or 8) · integers of that width, little-endian, ascending
//! delta:   operations:  1 member       add
//!                       2 member       remove
//! ```
//!
//! Numbers and strings are encoded as in [`wire`]. A set uses the integer form until it gets a
//! non-integer member or more than [`MAX_INTEGERS`] members, and never converts back.

mod build;
mod decoder;
mod edit;
mod integers;
mod packed;
pub(crate) mod paged;
#[cfg(test)]
mod tests;

use std::ops::{ControlFlow, Range};

use ferric_engine::{Image, Malformed, Object, Upcoming};

pub use build::Builder;
pub use decoder::SetDecoder;
pub use edit::{Edit, additions};
use integers::Integers;
use packed::Packed;

use super::collection::{Collection, MAX_PACKED, encode_by_parts};
use super::keyed::{Elements, Whole};
use super::rng::SampleRng;
use super::table::{Loader, Table, nth_by_hash, scan_list};
use super::{Kind, wire};
use crate::numbers::parse_i64;

/// `Meta::flags`: Redis would have converted the set to a hash table, which is irreversible.
pub const HASHTABLE: u8 = 1;

/// Maximum members in the integer form, so that an insertion moves at most 8 KiB.
const MAX_INTEGERS: usize = 1024;

/// First byte of an image that lists members.
const MEMBERS: u8 = 0;

/// A member as it is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Member<'a> {
    /// As it was given.
    Text(&'a [u8]),
    /// In decimal.
    Integer(i64),
}

impl Member<'_> {
    /// Calls `use_bytes` with the member's bytes.
    #[inline]
    pub fn with<R>(self, use_bytes: impl FnOnce(&[u8]) -> R) -> R {
        match self {
            Member::Text(bytes) => use_bytes(bytes),
            Member::Integer(number) => use_bytes(itoa::Buffer::new().format(number).as_bytes()),
        }
    }
}

/// A set in memory.
#[derive(Clone)]
pub struct Set {
    form: Form,
}

#[derive(Clone)]
enum Form {
    Integers(Integers<Vec<u8>>),
    Packed(Packed<Vec<u8>>),
    Table(Table),
}

/// Read access to a set.
#[derive(Clone, Copy)]
pub struct View<'a> {
    form: FormView<'a>,
}

#[derive(Clone, Copy)]
enum FormView<'a> {
    Integers(Integers<&'a [u8]>),
    Packed(Packed<&'a [u8]>),
    Table(&'a Table),
    Paged(Elements<'a>),
}

impl<'a> View<'a> {
    /// Number of members.
    #[inline]
    pub fn len(&self) -> usize {
        match self.form {
            FormView::Integers(integers) => integers.len(),
            FormView::Packed(packed) => packed.len(),
            FormView::Table(table) => table.len(),
            FormView::Paged(members) => members.len(),
        }
    }

    /// Whether there are no members.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Whether this is a member.
    #[inline]
    pub fn contains(&self, member: &[u8]) -> bool {
        match self.form {
            FormView::Integers(integers) => {
                parse_i64(member).is_some_and(|number| integers.find(number).is_ok())
            }
            FormView::Packed(packed) => packed.contains(member),
            FormView::Table(table) => table.contains(member),
            FormView::Paged(members) => members.find(member, |_| ()).is_some(),
        }
    }

    /// Approximate total size of all members.
    pub fn bytes(&self) -> usize {
        match self.form {
            FormView::Integers(integers) => integers.bytes().len() * 2,
            FormView::Packed(packed) => packed.bytes(),
            FormView::Table(table) => table.content_bytes(),
            FormView::Paged(members) => members.bytes(),
        }
    }

    /// Calls `visit` with every member.
    #[inline]
    pub fn for_each(&self, mut visit: impl FnMut(Member<'a>)) {
        match self.form {
            FormView::Integers(integers) => {
                integers.iter().for_each(|number| visit(Member::Integer(number)));
            }
            FormView::Packed(packed) => packed.members().for_each(|text| visit(Member::Text(text))),
            FormView::Table(table) => table.iter().for_each(|(text, _)| visit(Member::Text(text))),
            FormView::Paged(members) => {
                members.each(0..members.len(), |text, _| visit(Member::Text(text)));
            }
        }
    }

    /// Passes the members at these positions of [`View::iter`] to `visit` until it breaks.
    pub fn visit(&self, ranks: Range<usize>, mut visit: impl FnMut(&[u8]) -> ControlFlow<()>) {
        match self.form {
            FormView::Paged(members) => members.visit(ranks, |_, text, _| visit(text)),
            _ => {
                let mut members = self.iter().skip(ranks.start).take(ranks.len());
                let _ = members.try_for_each(|member| member.with(&mut visit));
            }
        }
    }

    /// All members.
    pub fn iter(&self) -> Box<dyn Iterator<Item = Member<'a>> + 'a> {
        match self.form {
            FormView::Integers(integers) => Box::new(integers.into_iter().map(Member::Integer)),
            FormView::Packed(packed) => Box::new(packed.members().map(Member::Text)),
            FormView::Table(table) => Box::new(table.iter().map(|(text, _)| Member::Text(text))),
            FormView::Paged(_) => {
                let mut members = Vec::new();
                self.for_each(|member| members.push(member));
                Box::new(members.into_iter())
            }
        }
    }

    /// [`View::for_each`] in an order that depends only on which members there are.
    pub fn for_each_ordered(&self, mut visit: impl FnMut(Member<'a>)) {
        match self.form {
            FormView::Integers(_) | FormView::Paged(_) => self.for_each(visit),
            FormView::Packed(packed) => {
                let mut members: Vec<_> = packed.members().collect();
                members.sort_by_cached_key(|member| (Table::order(member), *member));
                members.into_iter().for_each(|text| visit(Member::Text(text)));
            }
            FormView::Table(table) => {
                let chunks = (0..table.chunks()).flat_map(|chunk| table.ordered_entries_of(chunk));
                chunks.for_each(|(text, _)| visit(Member::Text(text)));
            }
        }
    }

    /// [`View::for_each_ordered`] of the members that `is_chosen` accepts. Only those are copied
    /// out of pages.
    pub fn select(&self, mut is_chosen: impl FnMut() -> bool, mut visit: impl FnMut(Member<'a>)) {
        match self.form {
            FormView::Paged(members) => {
                members.select(|_| is_chosen(), |text, _| visit(Member::Text(text)));
            }
            _ => self.for_each_ordered(|member| {
                if is_chosen() {
                    visit(member);
                }
            }),
        }
    }

    /// Passes about `count` members to `visit` and returns the next cursor; see [`Table::scan`]. A
    /// small set, or one of integers, is visited as a whole.
    pub fn scan(&self, cursor: u64, count: usize, visit: &mut dyn FnMut(Member<'a>)) -> u64 {
        match self.form {
            FormView::Table(table) => {
                table.scan(cursor, count, &mut |text, _| visit(Member::Text(text)))
            }
            FormView::Paged(members) => {
                members.scan(cursor, count, |text, _| visit(Member::Text(text)))
            }
            _ => {
                self.for_each(visit);
                0
            }
        }
    }

    /// Like [`View::scan`], but also visits a small set in parts, as Redis does for a set that is
    /// not an `intset`.
    pub fn scan_in_parts(
        &self,
        cursor: u64,
        count: usize,
        visit: &mut dyn FnMut(Member<'a>),
    ) -> u64 {
        if let FormView::Table(_) | FormView::Paged(_) = self.form {
            return self.scan(cursor, count, visit);
        }
        let members = self.iter().map(|member| (member.with(Table::position), member));
        scan_list(members, cursor, &mut count.max(1), visit).unwrap_or(0)
    }

    /// A uniformly random member; `None` if there is none. The choice depends only on the members
    /// and the generator, not on whether the set is packed or a table.
    pub fn random(&self, rng: &mut SampleRng) -> Option<Member<'a>> {
        match self.form {
            FormView::Table(table) => table.random(rng).map(|(text, _)| Member::Text(text)),
            _ if self.is_empty() => None,
            FormView::Paged(members) => match members.whole() {
                Some(Whole::Set(whole)) => whole.view().random(rng),
                _ => members.nth(rng.below(members.len())).map(|(text, _)| Member::Text(text)),
            },
            FormView::Integers(integers) => {
                Some(Member::Integer(integers.get(rng.below(integers.len()))))
            }
            FormView::Packed(_) => self.draws()(rng),
        }
    }

    /// [`View::random`] as a function for repeated use.
    pub fn draws(self) -> impl Fn(&mut SampleRng) -> Option<Member<'a>> {
        let mut members = Vec::new();
        if let FormView::Packed(packed) = self.form {
            members.reserve(packed.len().min(packed.bytes()));
            members.extend(packed.members());
        }
        let tags: Vec<u8> = members.iter().map(|member| Table::tag(member)).collect();
        move |rng| match self.form {
            FormView::Packed(_) if members.is_empty() => None,
            FormView::Packed(_) => {
                // Draw as a table of one chunk does, which uses one number to pick the chunk first.
                let rank = (rng.bits(), rng.below(members.len())).1;
                Some(Member::Text(members[nth_by_hash(&tags, rank, |at| members[at])]))
            }
            _ => self.random(rng),
        }
    }

    /// Whether [`View::contains`] has to pass all members.
    pub fn is_unindexed(&self) -> bool {
        matches!(self.form, FormView::Packed(_))
    }

    /// A cheaper [`View::scan`] for a set that does not change between the calls.
    pub fn walk(&self, cursor: u64, count: usize, visit: &mut dyn FnMut(&[u8])) -> u64 {
        if let FormView::Table(table) = self.form {
            return table.walk(cursor, count, visit);
        }
        let end = self.len().min(cursor as usize + count);
        self.visit(cursor as usize..end, |member| {
            visit(member);
            ControlFlow::Continue(())
        });
        if end < self.len() { end as u64 } else { 0 }
    }
}

impl Default for Set {
    fn default() -> Set {
        Set { form: Form::Integers(Integers::default()) }
    }
}

impl Set {
    /// Adds a member. False if it was there.
    pub fn insert(&mut self, member: &[u8]) -> bool {
        match &mut self.form {
            Form::Table(table) => return table.insert(member, &[]),
            Form::Packed(packed) => {
                let new = packed.insert(member);
                if packed.image_len() > MAX_PACKED {
                    let mut table = Table::new();
                    packed.as_ref().members().for_each(|member| {
                        table.insert(member, &[]);
                    });
                    self.form = Form::Table(table);
                }
                return new;
            }
            Form::Integers(integers) => {
                if let Some(number) = parse_i64(member) {
                    if integers.len() < MAX_INTEGERS {
                        return integers.insert(number);
                    }
                    if integers.find(number).is_ok() {
                        return false;
                    }
                }
                let numbers = std::mem::take(integers);
                self.form = Form::Packed(Packed::default());
                for number in numbers.iter() {
                    self.insert(itoa::Buffer::new().format(number).as_bytes());
                }
            }
        }
        self.insert(member)
    }

    /// Removes a member. False if it was not there.
    pub fn remove(&mut self, member: &[u8]) -> bool {
        match &mut self.form {
            Form::Integers(integers) => {
                parse_i64(member).is_some_and(|number| integers.remove(number))
            }
            Form::Packed(packed) => packed.remove(member),
            Form::Table(table) => table.remove(member),
        }
    }
}

/// An operation of a delta.
pub(crate) mod op {
    pub(crate) const ADD: u8 = 1;
    pub(crate) const REMOVE: u8 = 2;
}

impl Object for Set {
    fn apply(&mut self, delta: &[u8]) -> Result<(), Malformed> {
        let mut reader = wire::Reader::new(delta);
        while !reader.is_empty() {
            match (reader.byte()?, reader.bytes()?) {
                (op::ADD, member) => self.insert(member),
                (op::REMOVE, member) => self.remove(member),
                _ => return Err(Malformed),
            };
        }
        Ok(())
    }

    fn heap_bytes(&self) -> usize {
        match &self.form {
            Form::Integers(integers) => integers.heap_bytes(),
            Form::Packed(packed) => packed.heap_bytes(),
            Form::Table(table) => table.heap_bytes(),
        }
    }

    fn image_len(&self) -> usize {
        match &self.form {
            Form::Integers(integers) => 1 + integers.bytes().len(),
            Form::Packed(packed) => packed.image_len(),
            // Lengths of members may take more bytes than one.
            Form::Table(table) => table.content_bytes() + table.len() + wire::MAX_NUMBER,
        }
    }

    fn freeze(&self) -> Box<dyn Image> {
        match &self.form {
            Form::Integers(integers) => Box::new(integers.image()),
            Form::Packed(packed) => Box::new(packed.image()),
            Form::Table(table) => Box::new(Frozen { table: table.clone(), next: None }),
        }
    }

    fn snapshot(&self) -> Option<Box<dyn Object>> {
        Some(Box::new(self.clone()))
    }

    fn is_searched(&self) -> bool {
        true
    }

    fn prefetch(&self, commands: &[Upcoming<'_>]) {
        if let Form::Table(table) = &self.form {
            table.prefetch(commands.iter().map(|command| command.first));
        }
    }
}

/// The image of a large set.
struct Frozen {
    table: Table,
    /// The chunk to write next; `None`: the header.
    next: Option<usize>,
}

impl Image for Frozen {
    fn write(&mut self, out: &mut Vec<u8>, budget: usize) -> bool {
        let start = out.len();
        let mut chunk = self.next.unwrap_or_else(|| {
            out.push(MEMBERS);
            wire::put_number(out, self.table.len() as u64);
            0
        });
        while chunk < self.table.chunks() && out.len() - start < budget {
            self.table.entries_of(chunk).for_each(|(member, _)| wire::put_bytes(out, member));
            chunk += 1;
        }
        self.next = Some(chunk);
        chunk < self.table.chunks()
    }
}

impl Collection for Set {
    const KIND: Kind = Kind::Set;

    type View<'a> = View<'a>;

    fn view(&self) -> View<'_> {
        let form = match &self.form {
            Form::Integers(integers) => FormView::Integers(integers.as_ref()),
            Form::Packed(packed) => FormView::Packed(packed.as_ref()),
            Form::Table(table) => FormView::Table(table),
        };
        View { form }
    }

    #[inline]
    fn view_image(image: &[u8]) -> View<'_> {
        let form = match image {
            [width @ (2 | 4 | 8), rest @ ..] => {
                FormView::Integers(Integers::of(usize::from(*width), rest))
            }
            [_, rest @ ..] => FormView::Packed(Packed::of(rest)),
            [] => FormView::Packed(Packed::of(&[])),
        };
        View { form }
    }

    fn view_root(elements: Elements<'_>) -> Option<View<'_>> {
        Some(View { form: FormView::Paged(elements) })
    }

    #[inline]
    fn root_of<'a>(view: Self::View<'a>) -> Option<Elements<'a>> {
        if let FormView::Paged(elements) = view.form { Some(elements) } else { None }
    }

    fn decode(image: &[u8]) -> Result<Set, Malformed> {
        let form = match Set::view_image(image).form {
            FormView::Integers(integers) => {
                integers.check()?;
                Form::Integers(Integers::of(integers.width(), integers.bytes().to_vec()))
            }
            FormView::Packed(packed) => {
                if image.first() != Some(&MEMBERS) {
                    return Err(Malformed);
                }
                packed.check()?;
                if image.len() <= MAX_PACKED {
                    Form::Packed(packed.to_owned())
                } else {
                    let mut loader = Loader::new(packed.members().map(|member| (member, 0)));
                    packed.members().try_for_each(|member| loader.add(member, &[]))?;
                    Form::Table(loader.finish())
                }
            }
            FormView::Table(_) | FormView::Paged(_) => return Err(Malformed),
        };
        Ok(Set { form })
    }

    fn encode(&self) -> Vec<u8> {
        match &self.form {
            Form::Integers(integers) => integers.image(),
            Form::Packed(packed) => packed.image(),
            Form::Table(_) => encode_by_parts(self),
        }
    }

    fn encoding(_view: View<'_>, flags: u8) -> &'static str {
        if flags & HASHTABLE == 0 { "intset" } else { "hashtable" }
    }
}
