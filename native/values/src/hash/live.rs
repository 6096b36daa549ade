//! A hash at a point in time, without its expired fields.

use super::{Field, FormView, View, paged};
use crate::rng::SampleRng;

/// Random draws that may hit expired fields before a full scan is used instead.
const MAX_DRAWS: usize = 64;

/// Read access to the unexpired fields.
#[derive(Clone, Copy)]
pub struct Live<'a> {
    form: FormView<'a>,
    now_ms: u64,
}

impl<'a> Live<'a> {
    pub(super) fn new(view: View<'a>, now_ms: u64) -> Live<'a> {
        Live { form: view.form, now_ms }
    }

    /// A hash without fields.
    pub fn empty(now_ms: u64) -> Live<'a> {
        Live { form: FormView::Packed(super::Packed::of(&[])), now_ms }
    }

    pub(super) fn form(&self) -> FormView<'a> {
        self.form
    }

    pub(super) fn now_ms(&self) -> u64 {
        self.now_ms
    }

    /// False only if no field has an expiry.
    #[inline]
    pub(super) fn may_expire(&self) -> bool {
        match self.form {
            FormView::Packed(packed) => packed.is_expiring(),
            FormView::Table(fields) => fields.expiring() > 0,
            FormView::Paged(fields) => fields.index_len() > 0,
        }
    }

    /// Whether reading a field may need a page.
    pub fn has_pages(&self) -> bool {
        matches!(self.form, FormView::Paged(_))
    }

    /// Announces that only names and expiries are needed. The fields that are visited from now on
    /// may lack their values, which would have to be copied out of pages.
    #[inline]
    pub fn skip_values(&self) {
        if let FormView::Paged(fields) = self.form {
            fields.skip_values();
        }
    }

    /// Announces the fields that a command names, so that their pages are fetched together.
    #[inline]
    pub fn prefetch<'n>(&self, mut names: impl ExactSizeIterator<Item = &'n [u8]>) {
        if let FormView::Paged(fields) = self.form
            && names.len() > 1
        {
            fields.prefetch(&mut names);
        }
    }

    /// Whether [`Live::for_each`] visits the fields in the order in which they were added.
    pub fn is_ordered(&self) -> bool {
        match self.form {
            FormView::Packed(_) => true,
            FormView::Table(fields) => fields.is_ordered(),
            FormView::Paged(_) => false,
        }
    }

    /// The field of this name.
    #[inline(always)]
    pub fn get(&self, name: &[u8]) -> Option<Field<'a>> {
        let field = match self.form {
            FormView::Packed(packed) => packed.get(name)?,
            FormView::Table(fields) => fields.get(name)?,
            FormView::Paged(fields) => paged::get(fields, name)?,
        };
        (!field.is_expired(self.now_ms)).then_some(field)
    }

    /// [`Live::get`] without the value, which would have to be copied out of a page.
    #[inline(always)]
    pub fn head(&self, name: &[u8]) -> Option<Field<'static>> {
        let field = match self.form {
            FormView::Paged(fields) => paged::head(fields, name)?,
            _ => Field { value: &[], expiry_ms: self.get(name)?.expiry_ms },
        };
        (!field.is_expired(self.now_ms)).then_some(field)
    }

    /// Number of fields. Takes a time that grows with [`Live::count_expired`].
    pub fn len(&self) -> usize {
        match self.form {
            FormView::Packed(packed) if !packed.is_expiring() => packed.len(),
            FormView::Packed(_) => self.packed().count(),
            FormView::Table(fields) => fields.len() - fields.count_expired(self.now_ms),
            FormView::Paged(fields) => fields.len() - paged::count_expired(fields, self.now_ms),
        }
    }

    /// Whether there are no fields.
    #[inline(always)]
    pub fn is_empty(&self) -> bool {
        match self.form {
            FormView::Packed(packed) if !packed.is_expiring() => packed.len() == 0,
            FormView::Packed(_) => self.packed().next().is_none(),
            FormView::Table(fields) => {
                let all_expire = fields.len() == fields.expiring();
                all_expire && fields.last_expiry().is_none_or(|last| last < self.now_ms)
            }
            FormView::Paged(fields) => {
                let all_expire = fields.len() == fields.index_len();
                all_expire && paged::last_expiry(fields).is_none_or(|last| last < self.now_ms)
            }
        }
    }

    /// Number of stored fields, including expired ones, or slightly more: the cost of a full scan.
    #[inline]
    pub fn stored(&self) -> usize {
        match self.form {
            FormView::Packed(packed) => packed.len(),
            FormView::Table(fields) => fields.len(),
            FormView::Paged(fields) => fields.len(),
        }
    }

    /// Number of stored expired fields, up to `limit`. Always 0 for a packed hash, where they are
    /// cheap to count.
    #[inline]
    pub fn count_expired(&self, limit: usize) -> usize {
        match self.form {
            FormView::Packed(_) => 0,
            FormView::Table(fields) => fields.expired_names(self.now_ms).take(limit).count(),
            FormView::Paged(fields) => paged::count_expired(fields, self.now_ms).min(limit),
        }
    }

    /// The earliest expiry of a field.
    pub fn earliest_expiry(&self) -> Option<u64> {
        let mut earliest = u64::MAX;
        match self.form {
            _ if !self.may_expire() => {}
            FormView::Paged(fields) => {
                return fields.order_at(paged::count_expired(fields, self.now_ms));
            }
            _ => self.for_each(|_, field| {
                if field.expiry_ms != 0 {
                    earliest = earliest.min(field.expiry_ms);
                }
            }),
        }
        (earliest != u64::MAX).then_some(earliest)
    }

    /// Approximate total size of all names and values.
    pub fn bytes(&self) -> usize {
        match self.form {
            FormView::Packed(packed) => packed.bytes(),
            FormView::Table(fields) => fields.table().content_bytes(),
            FormView::Paged(fields) => fields.bytes(),
        }
    }

    /// Calls `visit` with every field.
    #[inline]
    pub fn for_each(&self, mut visit: impl FnMut(&'a [u8], Field<'a>)) {
        match self.form {
            FormView::Packed(_) => self.packed().for_each(|(name, field)| visit(name, field)),
            FormView::Table(fields) => fields.for_each(|name, field| {
                if !field.is_expired(self.now_ms) {
                    visit(name, field);
                }
            }),
            FormView::Paged(fields) => fields.each(0..fields.len(), self.unexpired(visit)),
        }
    }

    /// [`Live::for_each`] of the fields that `is_chosen` accepts. Only those are copied out of
    /// pages.
    pub fn select(
        &self,
        mut is_chosen: impl FnMut() -> bool,
        mut visit: impl FnMut(&'a [u8], Field<'a>),
    ) {
        match self.form {
            FormView::Paged(fields) => fields.select(
                |value| !paged::decode(value).is_expired(self.now_ms) && is_chosen(),
                self.unexpired(visit),
            ),
            _ => self.for_each(|name, field| {
                if is_chosen() {
                    visit(name, field);
                }
            }),
        }
    }

    /// Adapts `visit` to the elements of a hash with pages.
    fn unexpired(
        &self,
        mut visit: impl FnMut(&'a [u8], Field<'a>),
    ) -> impl FnMut(&'a [u8], &'a [u8]) {
        move |name, value| {
            let field = paged::decode(value);
            if !field.is_expired(self.now_ms) {
                visit(name, field);
            }
        }
    }

    /// Passes about `count` fields to `visit` and returns the next cursor; see
    /// [`Table::scan`](crate::table::Table::scan). A small hash is visited as a whole.
    pub fn scan(
        &self,
        cursor: u64,
        count: usize,
        visit: &mut dyn FnMut(&'a [u8], Field<'a>),
    ) -> u64 {
        let now_ms = self.now_ms;
        match self.form {
            FormView::Packed(_) => {
                self.packed().for_each(|(name, field)| visit(name, field));
                0
            }
            FormView::Table(fields) => fields.table().scan(cursor, count, &mut |name, payload| {
                let field = fields.field(payload);
                if !field.is_expired(now_ms) {
                    visit(name, field);
                }
            }),
            FormView::Paged(fields) => fields.scan(cursor, count, self.unexpired(visit)),
        }
    }

    /// Whether so many fields have expired that [`Live::random`] often needs a full scan.
    pub fn is_mostly_expired(&self) -> bool {
        self.may_expire() && self.len() < self.stored() / (MAX_DRAWS / 8)
    }

    /// A uniformly random field; `None` if there is none.
    pub fn random(&self, rng: &mut SampleRng) -> Option<(&'a [u8], Field<'a>)> {
        for _ in 0..MAX_DRAWS {
            let (name, field) = match self.form {
                FormView::Packed(_) => return self.packed().nth(rng.below(self.len())),
                FormView::Table(fields) => {
                    let (name, payload) = fields.table().random(rng)?;
                    (name, fields.field(payload))
                }
                FormView::Paged(fields) => match paged::whole(fields) {
                    Some(whole) => whole.random(rng)?,
                    None => {
                        let (name, value) = fields.nth(rng.below(fields.len()))?;
                        (name, paged::decode(value))
                    }
                },
            };
            if !field.is_expired(self.now_ms) {
                return Some((name, field));
            }
        }
        let (mut left, mut chosen) = (rng.below(self.len()), None);
        let is_chosen = || {
            let is_chosen = left == 0;
            left = left.wrapping_sub(1);
            is_chosen
        };
        self.select(is_chosen, |name, field| chosen = Some((name, field)));
        chosen
    }

    /// The fields of an image.
    fn packed(&self) -> impl Iterator<Item = (&'a [u8], Field<'a>)> + use<'a> {
        let packed = match self.form {
            FormView::Packed(packed) => packed,
            FormView::Table(_) | FormView::Paged(_) => super::Packed::of(&[]),
        };
        let now_ms = self.now_ms;
        packed.entries().filter(move |(_, field)| !field.is_expired(now_ms))
    }
}
