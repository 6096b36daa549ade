//! Reading values.

mod hash;
mod list;
mod set;
mod sorted_set;
pub(crate) mod stream;

use std::io::BufRead;

use crate::input::Input;
use crate::packed::{Element, listpack, ziplist, zipmap};
use crate::{Error, Shape, Sink, ValueType};

/// Reads a value of the given type and passes its elements to a sink. Input after the value stays
/// unread.
///
/// Memory use is bounded by the value's longest string, which if compressed can be up to 88 times
/// its stored length (LZF's maximum), and for a stream by the pending IDs of one group.
///
/// # Errors
/// The input is malformed, or the sink fails. The sink may have received a part of the value.
pub fn value<S: Sink>(
    value_type: ValueType,
    input: &mut impl BufRead,
    sink: &mut S,
) -> Result<(), S::Error> {
    use ValueType as T;
    let mut input = Input(input);
    let input = &mut input;
    let shape = value_type.shape();
    match value_type {
        T::String => {
            sink.begin(shape, 1)?;
            let value = input.string()?;
            sink.string(value)
        }
        T::List => list::plain(input, sink),
        T::ListZiplist => list::emit(ziplist::elements(&begin_packed(input, sink, shape)?)?, sink),
        T::ListQuicklist => list::quicklist(input, sink),
        T::ListQuicklist2 => list::quicklist_2(input, sink),
        T::Set => set::plain(input, sink),
        T::SetIntset => set::intset(input, sink),
        T::SetListpack => set::listpack(input, sink),
        T::SortedSet => sorted_set::plain(input, sink, sorted_set::text_score),
        T::SortedSet2 => sorted_set::plain(input, sink, sorted_set::binary_score),
        T::SortedSetZiplist => {
            sorted_set::pairs(ziplist::elements(&begin_packed(input, sink, shape)?)?, sink)
        }
        T::SortedSetListpack => {
            sorted_set::pairs(listpack::elements(&begin_packed(input, sink, shape)?)?, sink)
        }
        T::Hash => hash::plain(input, sink),
        T::HashZipmap => hash::pairs(zipmap::elements(&begin_packed(input, sink, shape)?)?, sink),
        T::HashZiplist => hash::pairs(ziplist::elements(&begin_packed(input, sink, shape)?)?, sink),
        T::HashListpack => {
            hash::pairs(listpack::elements(&begin_packed(input, sink, shape)?)?, sink)
        }
        T::HashMetadataPreGa => hash::metadata(input, sink, false),
        T::HashMetadata => hash::metadata(input, sink, true),
        T::HashListpackExPreGa => hash::listpack_ex(input, sink, false),
        T::HashListpackEx => hash::listpack_ex(input, sink, true),
        T::StreamListpacks => stream::stream(input, sink, 1),
        T::StreamListpacks2 => stream::stream(input, sink, 2),
        T::StreamListpacks3 => stream::stream(input, sink, 3),
        T::StreamListpacks4 => stream::stream(input, sink, 4),
        T::StreamListpacks5 => stream::stream(input, sink, 5),
        T::HashTemplateListpack => hash::template_listpack(input, sink),
        T::HashTemplateArray => hash::template_array(input, sink),
        T::ValkeyHash => hash::valkey(input, sink),
    }
}

/// Begins a value that is one string in a compact encoding, and returns that string.
fn begin_packed<S: Sink>(
    input: &mut Input<impl BufRead>,
    sink: &mut S,
    shape: Shape,
) -> Result<Vec<u8>, S::Error> {
    sink.begin(shape, 0)?;
    Ok(input.string()?)
}

/// The next element of a pair or triple, which must exist.
fn rest_of_group<'a>(
    elements: &mut impl Iterator<Item = Result<Element<'a>, Error>>,
) -> Result<Element<'a>, Error> {
    elements.next().ok_or(Error::Malformed("an element lacks what belongs to it"))?
}
