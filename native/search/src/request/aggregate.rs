//! The arguments of `FT.AGGREGATE`.
//!
//! Options may follow the steps that depend on them, so the steps are first collected as they are
//! written, and then bound to columns.

use std::sync::Arc;

use super::common::{CommonOptions, aliased, property};
use super::{Column, CursorOptions, Loader, Origin, Output, Plan};
use crate::aggregate::{Reducer, SortColumn, Step};
use crate::arguments::{Arguments, keyword, unexpected_at};
use crate::error::{Result, excerpt, invalid};
use crate::expression::Expression;
use crate::limits::{MAX_LIST_ITEMS, MAX_RESULTS};
use crate::query::QueryOptions;
use crate::row::Cell;
use crate::schema::{Definition, KeyType};

const DEFAULT_CURSOR_COUNT: usize = 1000;

/// The rows that a `SORTBY` keeps if neither `MAX` nor `LIMIT` follows it, as in Redis.
const DEFAULT_SORTED_ROWS: usize = 10;

const UNSUPPORTED_OPTIONS: &[&str] = &["EXPANDER", "FORMAT"];

type List<'a> = &'a [&'a [u8]];

enum WrittenStep<'a> {
    Load(List<'a>),
    Apply { expression: &'a [u8], name: &'a [u8] },
    Filter(&'a [u8]),
    Group(List<'a>, Vec<WrittenReducer<'a>>),
    Arrange(Arrangement<'a>),
}

/// `SORTBY` and `LIMIT`.
#[derive(Clone, Copy, Default)]
struct Arrangement<'a> {
    keys: Option<List<'a>>,
    offset: Option<usize>,
    /// That of `LIMIT`, or `MAX`.
    count: Option<usize>,
}

struct WrittenReducer<'a> {
    function: &'a [u8],
    arguments: List<'a>,
    alias: Option<&'a [u8]>,
}

/// `columns` are those that the caller's rows begin with.
pub(crate) fn parse(
    definition: &Arc<Definition>,
    arguments: &[&[u8]],
    columns: Vec<Column>,
) -> Result<Plan> {
    let argument_count = arguments.len();
    let mut arguments = Arguments::new(arguments);
    let mut common = CommonOptions::new(definition, &mut arguments)?;
    let (mut written, mut cursor) = (Vec::new(), None);
    let (mut adds_scores, mut loads_all) = (false, false);
    let (mut counts_all, mut is_reordered) = (false, false);
    while let Some(argument) = arguments.next() {
        match keyword(argument).as_str() {
            "ADDSCORES" => adds_scores = true,
            "WITHCOUNT" => counts_all = true,
            "WITHCURSOR" => cursor = Some(parse_cursor(&mut arguments)?),
            "LOAD" if arguments.accept("*") => loads_all = true,
            option if common.parse(option, &mut arguments)? => (),
            _ if written.len() == MAX_LIST_ITEMS => {
                return Err(invalid!("The aggregation has more than {MAX_LIST_ITEMS} steps"));
            }
            _ => {
                let position = argument_count - arguments.remaining() - 1;
                let unknown = || unexpected_at(argument, position, UNSUPPORTED_OPTIONS);
                let step = parse_step(argument, &mut arguments)?.ok_or_else(unknown)?;
                is_reordered |= add_step(&mut written, step);
            }
        }
    }
    let mut plan = common.plan(Output::Rows { steps: Vec::new(), names: Vec::new(), cursor })?;
    (plan.returns_scores, plan.loads_all, plan.counts_all) = (adds_scores, loads_all, counts_all);
    plan.differs_in_0_2 = is_reordered;
    plan.columns.splice(..0, columns);
    if adds_scores {
        plan.columns.insert(0, Column { name: b"__score".to_vec(), origin: Origin::Score });
    }
    let names = plan.columns.iter().map(|column| column.name.clone()).collect();
    let mut binder = Binder { plan, names, steps: Vec::new(), is_grouped: false };
    written.iter().try_for_each(|step| binder.bind(step, &common.query))?;
    let Binder { plan, names, steps, .. } = binder;
    Ok(Plan { output: Output::Rows { steps, names, cursor }, ..plan })
}

/// As in Redis, `SORTBY` and `LIMIT` between two groupings are one step at the place of the first,
/// and the last count applies. Redis refuses the sorts that remain steps of their own here.
/// Returns whether that differs from running the steps as they are written.
fn add_step<'a>(written: &mut Vec<WrittenStep<'a>>, step: WrittenStep<'a>) -> bool {
    let WrittenStep::Arrange(later) = step else {
        written.push(step);
        return false;
    };
    let is_key =
        |name: &[u8]| later.keys.is_some_and(|it| it.iter().any(|it| property(it) == name));
    for (distance, earlier) in written.iter_mut().rev().enumerate() {
        match earlier {
            WrittenStep::Arrange(earlier) if earlier.keys.is_none() || later.keys.is_none() => {
                let directly_limits_sort = distance == 0 && earlier.offset.is_none();
                *earlier = Arrangement {
                    keys: later.keys.or(earlier.keys),
                    offset: later.offset.or(earlier.offset),
                    count: later.count.or(earlier.count),
                };
                return !directly_limits_sort;
            }
            WrittenStep::Filter(_) => (),
            WrittenStep::Apply { name, .. } if !is_key(name) => (),
            WrittenStep::Load(list) if !list.iter().any(|name| is_key(property(name))) => (),
            _ => break,
        }
    }
    written.push(step);
    false
}

fn parse_cursor(arguments: &mut Arguments<'_>) -> Result<CursorOptions> {
    let mut cursor = CursorOptions { count: DEFAULT_CURSOR_COUNT, max_idle_ms: None };
    loop {
        if arguments.accept("COUNT") {
            cursor.count = arguments.integer("COUNT", 1..=MAX_RESULTS)?;
        } else if arguments.accept("MAXIDLE") {
            cursor.max_idle_ms = Some(arguments.integer("MAXIDLE", 1..=usize::MAX)? as u64);
        } else {
            return Ok(cursor);
        }
    }
}

/// `None` if `argument` does not begin a step.
fn parse_step<'a>(
    argument: &[u8],
    arguments: &mut Arguments<'a>,
) -> Result<Option<WrittenStep<'a>>> {
    let alias = |arguments: &mut Arguments<'a>| {
        arguments.accept("AS").then(|| arguments.value("AS")).transpose()
    };
    let option = keyword(argument);
    Ok(Some(match option.as_str() {
        "LOAD" => WrittenStep::Load(arguments.list(&option, MAX_LIST_ITEMS)?),
        "FILTER" => WrittenStep::Filter(arguments.value(&option)?),
        "APPLY" => {
            let expression = arguments.value(&option)?;
            WrittenStep::Apply { expression, name: alias(arguments)?.unwrap_or(expression) }
        }
        "LIMIT" => {
            let mut next = || arguments.integer("LIMIT", 0..=usize::MAX).map(Some);
            WrittenStep::Arrange(Arrangement { keys: None, offset: next()?, count: next()? })
        }
        "SORTBY" => {
            let keys = Some(arguments.list(&option, MAX_LIST_ITEMS)?);
            let max = arguments.accept("MAX").then(|| arguments.integer("MAX", 0..=usize::MAX));
            let count = max.transpose()?.filter(|max| *max > 0);
            WrittenStep::Arrange(Arrangement { keys, offset: None, count })
        }
        "GROUPBY" => {
            let (keys, mut reducers) = (arguments.list(&option, MAX_LIST_ITEMS)?, Vec::new());
            while reducers.len() <= MAX_LIST_ITEMS && arguments.accept("REDUCE") {
                reducers.push(WrittenReducer {
                    function: arguments.value("REDUCE")?,
                    arguments: arguments.list("REDUCE", MAX_LIST_ITEMS)?,
                    alias: alias(arguments)?,
                });
            }
            WrittenStep::Group(keys, reducers)
        }
        _ => return Ok(None),
    }))
}

/// Replaces the names in the steps by the positions of columns.
struct Binder {
    plan: Plan,
    /// The columns of the rows at this point. Before the first `GROUPBY`, they are the plan's.
    names: Vec<Vec<u8>>,
    steps: Vec<Step>,
    is_grouped: bool,
}

impl Binder {
    fn bind(&mut self, step: &WrittenStep<'_>, options: &QueryOptions<'_>) -> Result<()> {
        let step = match *step {
            WrittenStep::Load(list) => return self.load(list),
            WrittenStep::Filter(text) => {
                Step::Filter(Expression::parse(text, &|it| options.parameter(it), &mut |name| {
                    self.column(name)
                })?)
            }
            WrittenStep::Apply { expression, name } => {
                let value =
                    Expression::parse(expression, &|it| options.parameter(it), &mut |name| {
                        self.column(name)
                    })?;
                let column = match self.position(name) {
                    Some(column) => column,
                    None => self.add(name, Origin::Computed)?,
                };
                Step::Apply(column, value)
            }
            WrittenStep::Group(keys, ref reducers) => self.group(keys, reducers)?,
            WrittenStep::Arrange(Arrangement { keys, offset, count }) => Step::Arrange {
                keys: self.sort_keys(keys.unwrap_or_default())?,
                offset: offset.unwrap_or(0),
                count: count.unwrap_or(DEFAULT_SORTED_ROWS),
            },
        };
        self.steps.push(step);
        Ok(())
    }

    fn position(&self, name: &[u8]) -> Option<usize> {
        self.names.iter().position(|other| other == name)
    }

    fn add(&mut self, name: &[u8], origin: Origin) -> Result<usize> {
        if self.names.len() == MAX_LIST_ITEMS {
            return Err(invalid!("The aggregation has more than {MAX_LIST_ITEMS} columns"));
        }
        if !self.is_grouped {
            self.plan.columns.push(Column { name: name.to_vec(), origin });
        }
        self.names.push(name.to_vec());
        Ok(self.names.len() - 1)
    }

    fn origin(&self, name: &[u8]) -> Result<Origin> {
        Origin::named(&self.plan.definition, name, self.plan.wraps_json)
    }

    /// The position of a column. A field of the schema is loaded when a step first names it.
    fn column(&mut self, name: &[u8]) -> Result<usize> {
        let definition = &self.plan.definition;
        let loads_fields = self.plan.loads_all && definition.key_type() == KeyType::Hash;
        let origin = match (self.position(name), definition.field_named(name)) {
            (Some(column), _) => return Ok(column),
            (None, Some(field)) if !self.is_grouped && !loads_fields => {
                Origin::Document(Loader::of_sort_key(definition, field))
            }
            _ if !self.is_grouped && (self.plan.loads_all || name == b"__key") => {
                self.origin(name)?
            }
            _ => return Err(invalid!("Property `{}` not loaded nor in pipeline", excerpt(name))),
        };
        self.add(name, origin)
    }

    fn load(&mut self, list: List<'_>) -> Result<()> {
        if self.is_grouped {
            return Err(invalid!("LOAD cannot follow GROUPBY"));
        }
        for (source, name) in aliased(list)? {
            let (name, origin) = (property(name), self.origin(property(source))?);
            let is_sort_key = |origin: &Origin| origin.loader().is_some_and(Loader::is_sort_key);
            match self.position(name) {
                None => _ = self.add(name, origin)?,
                // An earlier step has read the sort key. From here on, the value replaces it.
                Some(at) if is_sort_key(&self.plan.columns[at].origin) && !is_sort_key(&origin) => {
                    let loaded = self.add(name, origin)?;
                    self.plan.differs_in_0_2 = true;
                    self.steps.push(Step::Apply(at, Expression::Column(loaded)));
                    self.steps.push(Step::Apply(loaded, Expression::Constant(Cell::Missing)));
                }
                Some(_) => (),
            }
        }
        Ok(())
    }

    fn sort_keys(&mut self, list: List<'_>) -> Result<Vec<SortColumn>> {
        let (mut list, mut keys) = (Arguments::new(list), Vec::new());
        while let Some(name) = list.next() {
            let descending = !list.accept("ASC") && list.accept("DESC");
            keys.push(SortColumn { column: self.column(property(name))?, descending });
        }
        Ok(keys)
    }

    fn group(&mut self, keys: List<'_>, written: &[WrittenReducer<'_>]) -> Result<Step> {
        let mut names: Vec<_> = keys.iter().map(|key| property(key).to_vec()).collect();
        let keys = names.iter().map(|name| self.column(name)).collect::<Result<_>>()?;
        let mut reducers = Vec::new();
        for WrittenReducer { function, arguments, alias } in written {
            let inputs: Vec<_> = arguments.iter().map(|argument| property(argument)).collect();
            reducers.push(Reducer::new(function, &inputs, &mut |name| self.column(name))?);
            let generated = [b"__generated_alias", *function, &inputs.join(&b',')].concat();
            names.push(alias.map_or_else(|| generated.to_ascii_lowercase(), <[u8]>::to_vec));
        }
        (self.is_grouped, self.names) = (true, Vec::new());
        for name in names {
            if self.position(&name).is_some() {
                return Err(invalid!("Property `{}` specified more than once", excerpt(&name)));
            }
            self.add(&name, Origin::Computed)?;
        }
        Ok(Step::Group { keys, reducers })
    }
}
