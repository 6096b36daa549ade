//! `FILTER` of `FT.CREATE`: the condition under which a key is indexed.

use super::{Definition, KeyType};
use crate::error::{Result, excerpt, invalid};
use crate::expression::Expression;

pub(crate) struct Filter {
    pub text: Vec<u8>,
    pub expression: Expression,
    /// The source of each column of the expression.
    pub properties: Vec<Property>,
}

#[derive(PartialEq)]
pub(crate) enum Property {
    Key,
    /// By its position in the schema.
    Field(usize),
    /// A hash field that the schema does not name. JSON documents have none.
    Other(Vec<u8>),
}

impl Filter {
    /// Parses the expression for a definition that has all its fields.
    pub(super) fn parse(text: &[u8], definition: &Definition) -> Result<Filter> {
        let mut properties = Vec::new();
        let mut column = |name: &[u8]| {
            let property = match definition.field_named(name) {
                Some(field) => Property::Field(field),
                None if name == b"__key" => Property::Key,
                None if definition.key_type() == KeyType::Json => {
                    return Err(invalid!("FILTER: field `{}` is not in the schema", excerpt(name)));
                }
                None => Property::Other(name.to_vec()),
            };
            Ok(properties.iter().position(|known| *known == property).unwrap_or_else(|| {
                properties.push(property);
                properties.len() - 1
            }))
        };
        let parameter = |name: &[u8]| Err(invalid!("No such parameter `{}`", excerpt(name)));
        let expression = Expression::parse(text, &parameter, &mut column)?;
        Ok(Filter { text: text.to_vec(), expression, properties })
    }

    /// The hash fields that it reads.
    pub(super) fn hash_fields<'a>(
        &'a self,
        definition: &'a Definition,
    ) -> impl Iterator<Item = &'a [u8]> {
        self.properties.iter().filter_map(|property| match property {
            Property::Key => None,
            Property::Field(at) => Some(&definition.fields[*at].identifier[..]),
            Property::Other(name) => Some(&name[..]),
        })
    }
}
