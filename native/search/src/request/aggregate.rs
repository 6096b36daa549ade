//! The arguments of `FT.AGGREGATE`.
//!
//! Options may follow the steps that depend on them, so the steps are first collected as they are
//! written, and then bound to columns.

use std::sync::Arc;

use super::common::{CommonOptions, aliased, parse_limit, property};
use super::{Column, CursorOptions, Loader, Origin, Output, Plan};
use crate::aggregate::{Expression, Reducer, Step};
use crate::arguments::{Arguments, keyword, unexpected};
use crate::error::{Result, excerpt, invalid};
use crate::limits::{MAX_LIST_ITEMS, MAX_RESULTS};
use crate::query::QueryOptions;
use crate::schema::Definition;

const DEFAULT_CURSOR_COUNT: usize = 1000;

/// The rows that a `SORTBY` keeps if neither `MAX` nor `LIMIT` follows it, as in Redis.
const DEFAULT_SORTED_ROWS: usize = 10;

const UNSUPPORTED_OPTIONS: &[&str] = &["EXPANDER", "FORMAT", "INKEYS", "WITHOUTCOUNT"];

type List<'a> = &'a [&'a [u8]];

enum WrittenStep<'a> {
    Load(List<'a>),
    Apply { expression: &'a [u8], name: &'a [u8] },
    Filter(&'a [u8]),
    Group(List<'a>, Vec<WrittenReducer<'a>>),
    Sort(List<'a>, Option<usize>),
    Limit(usize, usize),
}

struct WrittenReducer<'a> {
    function: &'a [u8],
    arguments: List<'a>,
    alias: Option<&'a [u8]>,
}

pub(super) fn parse(definition: &Arc<Definition>, arguments: &[&[u8]]) -> Result<Plan> {
    let mut arguments = Arguments::new(arguments);
    let mut common = CommonOptions::new(definition, &mut arguments)?;
    let (mut written, mut cursor) = (Vec::new(), None);
    let (mut adds_scores, mut loads_all) = (false, false);
    while let Some(argument) = arguments.next() {
        match keyword(argument).as_str() {
            "ADDSCORES" => adds_scores = true,
            // The total is always exact.
            "WITHCOUNT" => (),
            "WITHCURSOR" => cursor = Some(parse_cursor(&mut arguments)?),
            "LOAD" if arguments.accept("*") => loads_all = true,
            option if common.parse(option, &mut arguments)? => (),
            _ if written.len() == MAX_LIST_ITEMS => {
                return Err(invalid!("The aggregation has more than {MAX_LIST_ITEMS} steps"));
            }
            _ => written.push(parse_step(argument, &mut arguments)?),
        }
    }
    let mut plan = common.plan(Output::Rows { steps: Vec::new(), names: Vec::new(), cursor })?;
    (plan.returns_scores, plan.loads_all) = (adds_scores, loads_all);
    if adds_scores {
        plan.columns.insert(0, Column { name: b"__score".to_vec(), origin: Origin::Score });
    }
    let names = plan.columns.iter().map(|column| column.name.clone()).collect();
    let mut binder = Binder { plan, names, steps: Vec::new(), is_grouped: false };
    for (at, step) in written.iter().enumerate() {
        binder.bind(step, &written[at + 1..], &common.query)?;
    }
    let Binder { plan, names, steps, .. } = binder;
    Ok(Plan { output: Output::Rows { steps, names, cursor }, ..plan })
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

fn parse_step<'a>(argument: &[u8], arguments: &mut Arguments<'a>) -> Result<WrittenStep<'a>> {
    let alias = |arguments: &mut Arguments<'a>| {
        arguments.accept("AS").then(|| arguments.value("AS")).transpose()
    };
    let option = keyword(argument);
    Ok(match option.as_str() {
        "LOAD" => WrittenStep::Load(arguments.list(&option, MAX_LIST_ITEMS)?),
        "FILTER" => WrittenStep::Filter(arguments.value(&option)?),
        "APPLY" => {
            let expression = arguments.value(&option)?;
            WrittenStep::Apply { expression, name: alias(arguments)?.unwrap_or(expression) }
        }
        "LIMIT" => {
            parse_limit(arguments).map(|(offset, count)| WrittenStep::Limit(offset, count))?
        }
        "SORTBY" => {
            let keys = arguments.list(&option, MAX_LIST_ITEMS)?;
            let max = arguments.accept("MAX").then(|| arguments.integer("MAX", 0..=MAX_RESULTS));
            WrittenStep::Sort(keys, max.transpose()?.filter(|max| *max > 0))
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
        _ => return Err(unexpected(argument, UNSUPPORTED_OPTIONS)),
    })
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
    fn bind(
        &mut self,
        step: &WrittenStep<'_>,
        later: &[WrittenStep<'_>],
        options: &QueryOptions<'_>,
    ) -> Result<()> {
        let step = match *step {
            WrittenStep::Load(list) => return self.load(list),
            WrittenStep::Limit(offset, count) => Step::Limit { offset, count },
            WrittenStep::Filter(text) => {
                Step::Filter(Expression::parse(text, options, &mut |name| self.column(name))?)
            }
            WrittenStep::Apply { expression, name } => {
                let value = Expression::parse(expression, options, &mut |name| self.column(name))?;
                let column = match self.position(name) {
                    Some(column) => column,
                    None => self.add(name, Origin::Computed)?,
                };
                Step::Apply(column, value)
            }
            WrittenStep::Group(keys, ref reducers) => self.group(keys, reducers)?,
            WrittenStep::Sort(keys, max) => {
                let mut until_group =
                    later.iter().take_while(|step| !matches!(step, WrittenStep::Group(..)));
                let is_limited = until_group.any(|step| matches!(step, WrittenStep::Limit(..)));
                let default = if is_limited { usize::MAX } else { DEFAULT_SORTED_ROWS };
                Step::Sort { keys: self.sort_keys(keys)?, max: max.unwrap_or(default) }
            }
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
        match name {
            b"__key" => Ok(Origin::Key),
            _ => Loader::named(&self.plan.definition, name).map(Origin::Document),
        }
    }

    /// The position of a column. A field of the schema is loaded when a step first names it.
    fn column(&mut self, name: &[u8]) -> Result<usize> {
        let definition = &self.plan.definition;
        let origin = match (self.position(name), definition.field_named(name)) {
            (Some(column), _) => return Ok(column),
            (None, Some(field)) if !self.is_grouped => {
                Origin::Document(Loader::of_sort_key(&definition.fields[field]))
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
            if self.position(property(name)).is_none() {
                self.add(property(name), self.origin(property(source))?)?;
            }
        }
        Ok(())
    }

    fn sort_keys(&mut self, list: List<'_>) -> Result<Vec<(usize, bool)>> {
        let (mut list, mut keys) = (Arguments::new(list), Vec::new());
        while let Some(name) = list.next() {
            keys.push((self.column(property(name))?, !list.accept("ASC") && list.accept("DESC")));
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
