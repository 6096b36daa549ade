//! The arguments of `FT.SEARCH`.

use std::sync::Arc;

use super::common::{CommonOptions, aliased, parse_limit, property};
use super::highlight::Highlighter;
use super::{Column, Loader, Origin, Output, Plan, Sort, SortSource};
use crate::arguments::{Arguments, keyword, unexpected_at};
use crate::error::{Result, excerpt, invalid};
use crate::limits::MAX_LIST_ITEMS;
use crate::query::Restriction;
use crate::schema::{Definition, FieldType, KeyType};

const DEFAULT_COUNT: usize = 10;

const UNSUPPORTED_OPTIONS: &[&str] = &["EXPANDER", "EXPLAINSCORE", "FORMAT", "PAYLOAD"];

pub(crate) fn parse(definition: &Arc<Definition>, arguments: &[&[u8]]) -> Result<Plan> {
    let argument_count = arguments.len();
    let mut arguments = Arguments::new(arguments);
    let mut common = CommonOptions::new(definition, &mut arguments)?;
    let (mut offset, mut count) = (0, DEFAULT_COUNT);
    let (mut with_content, mut with_scores, mut with_payloads) = (true, false, false);
    let (mut returned, mut sort) = (None, None);
    let mut with_sort_keys = false;
    let mut highlighter = Highlighter::default();
    while let Some(argument) = arguments.next() {
        match keyword(argument).as_str() {
            "LIMIT" => (offset, count) = parse_limit(&mut arguments)?,
            "NOCONTENT" => with_content = false,
            "WITHPAYLOADS" => with_payloads = true,
            "WITHSCORES" => with_scores = true,
            "WITHSORTKEYS" => with_sort_keys = true,
            // The total is always exact.
            "WITHCOUNT" => (),
            "RETURN" => returned = Some(aliased(arguments.list("RETURN", MAX_LIST_ITEMS)?)?),
            "SORTBY" if sort.is_some() => {
                return Err(invalid!("Multiple SORTBY steps are not allowed"));
            }
            "SORTBY" => {
                let name =
                    property(arguments.next().ok_or_else(|| invalid!("Bad SORTBY arguments"))?);
                sort = Some((name, !arguments.accept("ASC") && arguments.accept("DESC")));
            }
            "FILTER" => {
                common.query.restrictions.push(Restriction::Range(arguments.values("FILTER")?));
            }
            "GEOFILTER" => {
                common.query.restrictions.push(Restriction::Radius(arguments.values("GEOFILTER")?));
            }
            "HIGHLIGHT" => highlighter.parse_tags(definition, &mut arguments)?,
            "SUMMARIZE" => highlighter.parse_summary(definition, &mut arguments)?,
            option if common.parse(option, &mut arguments)? => (),
            _ => {
                let position = argument_count - arguments.remaining() - 1;
                return Err(unexpected_at(argument, position, UNSUPPORTED_OPTIONS));
            }
        }
    }
    with_content &= returned.as_ref().is_none_or(|list| !list.is_empty());
    let mut plan = common.plan(Output::Documents { offset, count, with_content })?;
    (plan.returns_scores, plan.returns_payloads) = (with_scores, with_payloads);
    plan.returns_sort_keys = with_sort_keys;
    if highlighter.is_active() {
        if definition.key_type() == KeyType::Json && (plan.wraps_json || returned.is_none()) {
            return Err(invalid!(
                "HIGHLIGHT/SUMMARIZE on a JSON index needs RETURN, and DIALECT 1 or 2"
            ));
        }
        highlighter.bind(definition, returned.as_deref());
        plan.highlighter = highlighter;
    }
    if let Some((name, descending)) = sort {
        plan.sort = Some(Sort { source: sort_source(&plan, name)?, descending });
    }
    let sorted_field = sort.and_then(|(name, _)| definition.field_named(name));
    match returned {
        _ if !with_content => plan.columns.clear(),
        Some(list) => plan.columns = returned_columns(&plan, list, sort.map(|(name, _)| name))?,
        None => {
            plan.loads_all = true;
            // Redis returns the sort key beside a JSON document. A hash has it already.
            if let Some(field) = sorted_field.filter(|_| definition.key_type() == KeyType::Json) {
                let origin = Origin::Document(Loader::of_field(definition, field, plan.wraps_json));
                plan.columns.push(Column { name: definition.fields[field].name.clone(), origin });
            }
        }
    }
    Ok(plan)
}

fn distance_named(plan: &Plan, name: &[u8]) -> Option<usize> {
    plan.query.vectors.iter().position(|clause| clause.alias.as_deref() == Some(name))
}

fn sort_source(plan: &Plan, name: &[u8]) -> Result<SortSource> {
    if let Some(clause) = distance_named(plan, name) {
        return Ok(SortSource::Distance(clause));
    }
    let at = plan.definition.field_named(name);
    let at = at.ok_or_else(|| invalid!("Property `{}` not loaded nor in schema", excerpt(name)))?;
    let field = &plan.definition.fields[at];
    Ok(match field.kind {
        FieldType::Tag { .. } | FieldType::Numeric => SortSource::Index(at),
        FieldType::Text { .. } if field.sortable => SortSource::Index(at),
        _ => SortSource::Document(Loader::of_sort_key(&plan.definition, at)),
    })
}

/// In Redis's order: distances, the sort key and the rest.
fn returned_columns(
    plan: &Plan,
    mut list: Vec<(&[u8], &[u8])>,
    sorted_by: Option<&[u8]>,
) -> Result<Vec<Column>> {
    list.sort_by_key(|(source, _)| {
        (distance_named(plan, source).is_none(), sorted_by != Some(source))
    });
    let mut columns: Vec<Column> = Vec::new();
    for (source, name) in list {
        if columns.iter().all(|column| column.name != name) {
            let origin = match distance_named(plan, source) {
                Some(clause) => Origin::Distance(clause),
                None => Origin::named(&plan.definition, source, plan.wraps_json)?,
            };
            columns.push(Column { name: name.to_vec(), origin });
        }
    }
    Ok(columns)
}
