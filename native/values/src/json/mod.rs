//! JSON documents.
//!
//! A document is a tree of copy-on-write arrays and objects, so a snapshot costs one reference.
//! Members keep their order, integers that fit in 64 bits stay integers, and strings are UTF-8 (RFC
//! 8259). Nesting is limited to [`MAX_DEPTH`], which bounds every recursion in this module.
//!
//! A value takes 16 bytes, which hold a number or a short string. A small array or object is one
//! allocation, and a document has each distinct list of names once.

mod delta;
mod elements;
mod image;
mod members;
mod node;
pub mod path;
mod string;
mod table;
#[cfg(test)]
mod tests;
pub mod text;
mod undo;
mod weight;

use ferric_engine::{Image, Malformed, Object};

use super::wire::Reader;
use super::{Collection, Kind};
pub use delta::{Draft, Location, Step};
pub use elements::Elements;
pub use members::Members;
pub use string::Text;
pub use table::MemberTable;
use weight::Weight;

/// Maximum nesting of arrays and objects, the outermost being 1. RedisJSON's limit of 128 levels
/// counts the innermost values as a level.
pub const MAX_DEPTH: usize = 127;

const _: () = assert!(size_of::<Json>() == 16);

/// A JSON value.
#[derive(Clone, Debug, PartialEq)]
pub enum Json {
    /// `null`.
    Null,
    /// `true` or `false`.
    Boolean(bool),
    /// An integer.
    Integer(i64),
    /// An integer above those of [`Json::Integer`].
    Unsigned(u64),
    /// Any other number; finite.
    Double(f64),
    /// Text.
    String(Text),
    /// Values in order.
    Array(Elements),
    /// Values by name.
    Object(Members),
}

impl Json {
    /// An array.
    pub fn array(elements: Vec<Json>) -> Json {
        Json::Array(elements.into())
    }

    /// The nearest double, if it is a number.
    #[inline]
    pub fn as_f64(&self) -> Option<f64> {
        match self {
            Json::Integer(number) => Some(*number as f64),
            Json::Unsigned(number) => Some(*number as f64),
            Json::Double(number) => Some(*number),
            _ => None,
        }
    }

    /// The name of its type, as JSON.TYPE replies.
    pub fn type_name(&self) -> &'static str {
        match self {
            Json::Null => "null",
            Json::Boolean(_) => "boolean",
            Json::Integer(_) | Json::Unsigned(_) => "integer",
            Json::Double(_) => "number",
            Json::String(_) => "string",
            Json::Array(_) => "array",
            Json::Object(_) => "object",
        }
    }

    /// How deep arrays and objects are nested: 0 for anything else.
    pub fn depth(&self) -> usize {
        let deepest = |depths: &mut dyn Iterator<Item = usize>| 1 + depths.max().unwrap_or(0);
        match self {
            Json::Array(elements) => deepest(&mut elements.iter().map(Json::depth)),
            Json::Object(members) => deepest(&mut members.iter().map(|(_, value)| value.depth())),
            _ => 0,
        }
    }

    /// Number of values in it, itself included, if that is at most `limit`.
    pub fn count_up_to(&self, limit: usize) -> Option<usize> {
        let add = |count: usize, value: &Json| {
            Some(count + value.count_up_to(limit.checked_sub(count)?)?)
        };
        limit.checked_sub(1)?;
        match self {
            Json::Array(elements) => elements.iter().try_fold(1, add),
            Json::Object(members) => members.iter().map(|(_, value)| value).try_fold(1, add),
            _ => Some(1),
        }
    }

    /// Memory that it takes, in bytes.
    pub fn heap_bytes(&self) -> usize {
        let mut weight = Weight::default();
        weight.measure(self);
        size_of::<Json>() + weight.heap_bytes()
    }
}

/// A document: a value and its size.
#[derive(Clone)]
pub struct Document {
    root: Json,
    weight: Weight,
    undo_log: Option<undo::UndoLog>,
}

impl Document {
    /// A document with this value.
    pub fn new(mut root: Json) -> Document {
        let mut weight = Weight::default();
        weight.add(&mut root);
        Document { root, weight, undo_log: None }
    }
}

impl Object for Document {
    fn apply(&mut self, delta: &[u8]) -> Result<(), Malformed> {
        delta::replay(&mut self.root, &mut self.weight, delta, self.undo_log.as_mut())
    }

    fn heap_bytes(&self) -> usize {
        self.weight.heap_bytes()
    }

    fn image_len(&self) -> usize {
        self.weight.image
    }

    fn freeze(&self) -> Box<dyn Image> {
        Box::new(image::Frozen::new(self.root.clone()))
    }

    fn snapshot(&self) -> Option<Box<dyn Object>> {
        Some(Box::new(Document {
            root: self.root.clone(),
            weight: self.weight.clone(),
            undo_log: None,
        }))
    }

    fn begin_tentative(&mut self) -> bool {
        self.undo_log = Some(undo::UndoLog::default());
        true
    }

    fn end_tentative(&mut self) -> Result<(), Malformed> {
        self.undo_log.take().ok_or(Malformed)?.undo(&mut self.root, &mut self.weight)
    }
}

/// Read access to a document.
#[derive(Clone, Copy)]
pub enum View<'d> {
    /// A document in memory.
    Object(&'d Document),
    /// A document's image.
    Image(&'d [u8]),
}

impl View<'_> {
    /// Calls `use_value` with the value. An image, which is short, is decoded first.
    ///
    /// # Errors
    /// The image is malformed, which the log's checksums rule out.
    pub fn with<R>(self, use_value: impl FnOnce(&Json) -> R) -> Result<R, Malformed> {
        match self {
            View::Object(document) => Ok(use_value(&document.root)),
            View::Image(image) => Ok(use_value(&read(image)?)),
        }
    }

    /// Bytes of its image.
    pub fn image_len(self) -> usize {
        match self {
            View::Object(document) => document.weight.image,
            View::Image(image) => image.len(),
        }
    }

    /// The value itself, shared with the document as far as it can be.
    ///
    /// # Errors
    /// As for [`View::with`].
    pub fn to_json(self) -> Result<Json, Malformed> {
        self.with(Json::clone)
    }
}

fn read(image: &[u8]) -> Result<Json, Malformed> {
    let mut reader = Reader::new(image);
    let root = image::read(&mut reader, MAX_DEPTH)?;
    if reader.is_empty() { Ok(root) } else { Err(Malformed) }
}

impl Collection for Document {
    const KIND: Kind = Kind::Json;

    type View<'d> = View<'d>;

    fn view(&self) -> View<'_> {
        View::Object(self)
    }

    fn view_image(image: &[u8]) -> View<'_> {
        View::Image(image)
    }

    fn decode(image: &[u8]) -> Result<Document, Malformed> {
        Ok(Document::new(read(image)?))
    }
}
