//! Builds an object from the records of its chain, one at a time, so that they need not all be in
//! memory beside it.

use crate::format::meta::Meta;
use crate::format::record::delta::{DeltaHead, changes};
use crate::keyspace::object::{Codec, Decoder, Malformed, Object};

/// An object under construction.
#[derive(Default)]
pub(crate) struct Assembly {
    decoder: Option<Box<dyn Decoder>>,
    /// Bytes of the image that the decoder has not taken yet; all of them without a decoder.
    rest: Vec<u8>,
    object: Option<Box<dyn Object>>,
}

/// Which part of an image a record holds.
#[derive(Clone, Copy)]
pub(crate) struct ImagePart {
    /// With the flags of the record: they say how the image is encoded, and the key's may differ.
    pub meta: Meta,
    pub is_first: bool,
    pub is_last: bool,
    /// The length of the whole image according to the base, which may be wrong.
    pub image_len: usize,
}

impl Assembly {
    pub(crate) fn add_part(
        &mut self,
        codec: &dyn Codec,
        part: ImagePart,
        bytes: &[u8],
    ) -> Result<(), Malformed> {
        if part.is_first && part.is_last {
            self.object = Some(codec.decode(part.meta, bytes)?);
            return Ok(());
        }
        if part.is_first {
            self.decoder = codec.decoder(part.meta, part.image_len);
            if self.decoder.is_none() {
                self.rest.try_reserve_exact(part.image_len).map_err(|_| Malformed)?;
            }
        }
        self.rest.extend_from_slice(bytes);
        if let Some(decoder) = &mut self.decoder {
            let taken = decoder.take(&self.rest)?;
            self.rest.drain(..taken);
        }
        if part.is_last {
            let rest = std::mem::take(&mut self.rest);
            self.object = Some(match self.decoder.take() {
                Some(decoder) if rest.is_empty() => decoder.finish()?,
                Some(_) => return Err(Malformed),
                None => codec.decode(part.meta, &rest)?,
            });
        }
        Ok(())
    }

    /// Applies the value of a `Delta` record.
    pub(crate) fn add_delta(&mut self, value: &[u8]) -> Result<(), Malformed> {
        let object = self.object.as_mut().ok_or(Malformed)?;
        let (_, all) = DeltaHead::decode(value).ok_or(Malformed)?;
        changes(all).try_for_each(|change| match change.ok_or(Malformed)? {
            [] => Ok(()),
            change => object.apply(change),
        })
    }

    pub(crate) fn finish(self) -> Result<Box<dyn Object>, Malformed> {
        self.object.ok_or(Malformed)
    }
}
