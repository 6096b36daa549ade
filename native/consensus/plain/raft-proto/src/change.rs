//! Changes of the members: how they read, and their encoding as entries.

use std::borrow::Cow;

use protobuf::{Message as Encoded, ProtobufError};

use crate::eraftpb::{
    ConfChange, ConfChangeSingle, ConfChangeTransition, ConfChangeType, ConfChangeV2,
};

/// The change of one member.
#[must_use]
pub fn new_conf_change_single(node_id: u64, change_type: ConfChangeType) -> ConfChangeSingle {
    ConfChangeSingle { change_type, node_id }
}

/// Both forms of a change, as one.
pub trait ConfChangeI {
    /// As the newer form.
    fn into_v2(self) -> ConfChangeV2;

    /// As the newer form, copied if it is the older one.
    fn as_v2(&self) -> Cow<'_, ConfChangeV2>;

    /// The older form, if it is that.
    fn as_v1(&self) -> Option<&ConfChange>;
}

impl ConfChangeI for ConfChange {
    fn into_v2(self) -> ConfChangeV2 {
        let change = new_conf_change_single(self.node_id, self.change_type);
        ConfChangeV2 { changes: vec![change], context: self.context, ..ConfChangeV2::default() }
    }

    fn as_v2(&self) -> Cow<'_, ConfChangeV2> {
        Cow::Owned(self.clone().into_v2())
    }

    fn as_v1(&self) -> Option<&ConfChange> {
        Some(self)
    }
}

impl ConfChangeI for ConfChangeV2 {
    fn into_v2(self) -> ConfChangeV2 {
        self
    }

    fn as_v2(&self) -> Cow<'_, ConfChangeV2> {
        Cow::Borrowed(self)
    }

    fn as_v1(&self) -> Option<&ConfChange> {
        None
    }
}

impl ConfChangeV2 {
    /// Whether two sets of members decide together for a while, and if so, whether that ends by itself.
    #[must_use]
    pub fn enter_joint(&self) -> Option<bool> {
        match self.transition {
            ConfChangeTransition::Explicit => Some(false),
            ConfChangeTransition::Implicit => Some(true),
            ConfChangeTransition::Auto => (self.changes.len() > 1).then_some(true),
        }
    }

    /// Whether this ends the time in which two sets decide together.
    #[must_use]
    pub fn leave_joint(&self) -> bool {
        self.changes.is_empty() && self.transition == ConfChangeTransition::Auto
    }
}

/// Bytes of one change: its kind and the member's id.
const SINGLE: usize = 9;
/// Stands in the place of a change's kind before the context.
const CONTEXT: u8 = 0xff;

/// One byte for the transition, nine for each change, then the context if there is one.
impl Encoded for ConfChangeV2 {
    fn compute_size(&self) -> u32 {
        let context = self.context.len() + usize::from(!self.context.is_empty());
        u32::try_from(1 + self.changes.len() * SINGLE + context).unwrap_or(u32::MAX)
    }

    fn write_to_bytes(&self) -> Result<Vec<u8>, ProtobufError> {
        let mut bytes = vec![self.transition as u8];
        for change in &self.changes {
            bytes.push(change.change_type as u8);
            bytes.extend_from_slice(&change.node_id.to_le_bytes());
        }
        if !self.context.is_empty() {
            bytes.push(CONTEXT);
            bytes.extend_from_slice(&self.context);
        }
        Ok(bytes)
    }

    fn merge_from_bytes(&mut self, bytes: &[u8]) -> Result<(), ProtobufError> {
        let (transition, changes) = bytes.split_first().ok_or(ProtobufError)?;
        let transition = match transition {
            0 => ConfChangeTransition::Auto,
            1 => ConfChangeTransition::Implicit,
            2 => ConfChangeTransition::Explicit,
            _ => return Err(ProtobufError),
        };
        let count = changes.chunks(SINGLE).position(|change| change[0] == CONTEXT);
        let (changes, context) = match count {
            Some(count) => (&changes[..count * SINGLE], &changes[count * SINGLE + 1..]),
            None => (changes, &[][..]),
        };
        let changes = changes.chunks(SINGLE).map(|change| {
            let (kind, id) = change.split_first().ok_or(ProtobufError)?;
            let change_type = match kind {
                0 => ConfChangeType::AddNode,
                1 => ConfChangeType::RemoveNode,
                2 => ConfChangeType::AddLearnerNode,
                _ => return Err(ProtobufError),
            };
            let node_id = u64::from_le_bytes(id.try_into().map_err(|_| ProtobufError)?);
            Ok(ConfChangeSingle { change_type, node_id })
        });
        *self = ConfChangeV2 {
            transition,
            changes: changes.collect::<Result<_, _>>()?,
            context: context.to_vec(),
        };
        Ok(())
    }
}

/// The older form is never written here.
impl Encoded for ConfChange {
    fn compute_size(&self) -> u32 {
        SINGLE as u32
    }

    fn write_to_bytes(&self) -> Result<Vec<u8>, ProtobufError> {
        Err(ProtobufError)
    }

    fn merge_from_bytes(&mut self, _: &[u8]) -> Result<(), ProtobufError> {
        Err(ProtobufError)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_is_read_back_and_odd_bytes_are_refused() {
        let change = ConfChangeV2 {
            transition: ConfChangeTransition::Explicit,
            changes: vec![
                ConfChangeSingle { change_type: ConfChangeType::AddNode, node_id: u64::MAX },
                ConfChangeSingle { change_type: ConfChangeType::RemoveNode, node_id: 2 },
            ],
            context: Vec::new(),
        };
        let bytes = change.write_to_bytes().unwrap();
        let mut back = ConfChangeV2::default();
        back.merge_from_bytes(&bytes).unwrap();
        assert_eq!(back, change);
        for len in [0, 2, 9, 11, bytes.len() - 1] {
            assert!(back.merge_from_bytes(&bytes[..len]).is_err(), "{len} bytes");
        }
        assert!(back.merge_from_bytes(&[3]).is_err());
        assert!(back.merge_from_bytes(&[0, 3, 0, 0, 0, 0, 0, 0, 0, 0]).is_err());
    }
}
