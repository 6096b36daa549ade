//! The arguments of the commands that find series by their labels.

use ferric_values::pattern::is_option;
use ferric_values::time_series::{Aggregator, Order, Query};

use crate::context::Args;
use crate::families::time_series::Matchers;
use crate::families::time_series::options::{Range, position};
use crate::families::wrong_arity;
use crate::fault::Fault;

/// These end the list of `SELECTED_LABELS`.
const KEYWORDS: [&str; 9] = [
    "WITHLABELS",
    "FILTER_BY_TS",
    "FILTER_BY_VALUE",
    "COUNT",
    "AGGREGATION",
    "ALIGN",
    "LATEST",
    "EXCLUDEEMPTY",
    "GROUPBY",
];

fn error(text: &str) -> Fault {
    format!("ERR TSDB: {text}").into()
}

/// What the reply has of each series.
pub(super) enum Subject<'a> {
    Keys,
    /// The names of its labels.
    Names,
    /// Its value of this label.
    Values(&'a [u8]),
    Newest,
    Ranges(Ranges<'a>),
}

pub(super) struct Ranges<'a> {
    pub query: Query,
    pub excludes_empty: bool,
    /// The label by whose value series are combined, and how.
    pub grouping: Option<(&'a [u8], Aggregator)>,
}

/// Which labels come with samples.
#[derive(Clone, Copy)]
pub(super) enum Shown<'a> {
    None,
    All,
    Selected(Args<'a>),
}

/// One of the commands, parsed.
pub struct Request<'a> {
    /// The series that it is about.
    pub matchers: Matchers<'a>,
    pub(super) subject: Subject<'a>,
    pub(super) shown: Shown<'a>,
    pub(super) wants_latest: bool,
}

impl<'a> Request<'a> {
    /// Parses the arguments of the command with this name.
    ///
    /// # Errors
    /// They are invalid.
    pub fn parse(command: &str, args: Args<'a>) -> Result<Request<'a>, Fault> {
        let plain = |matchers, subject| Request {
            matchers,
            subject,
            shown: Shown::None,
            wants_latest: false,
        };
        match command {
            "ts.queryindex" => Ok(plain(Matchers::parse(&args[1..])?, Subject::Keys)),
            "ts.querylabels" => {
                let (subject, rest) = match &args[1..] {
                    [name, rest @ ..] if is_option(name, "LABELS") => (Subject::Names, rest),
                    [name, label, rest @ ..] if is_option(name, "VALUES") => {
                        (Subject::Values(label), rest)
                    }
                    _ => return Err(error("expected LABELS, or VALUES and a label")),
                };
                match rest {
                    [] => Ok(plain(Matchers::default(), subject)),
                    [name, filters @ ..] if is_option(name, "FILTER") => {
                        Ok(plain(Matchers::parse(filters)?, subject))
                    }
                    _ => Err(error("missing FILTER argument")),
                }
            }
            "ts.mget" => {
                let filter_at = position(args, "FILTER").ok_or_else(|| wrong_arity(command))?;
                let options = &args[1..filter_at];
                let shown = shown(options)?;
                let wants_latest = position(options, "LATEST").is_some();
                let matchers = Matchers::parse(&args[filter_at + 1..])?;
                Ok(Request { matchers, subject: Subject::Newest, shown, wants_latest })
            }
            "ts.mrange" => Request::of_ranges(command, args, Order::Ascending),
            _ => Request::of_ranges(command, args, Order::Descending),
        }
    }

    /// Whether it reads more than the newest sample of each series.
    pub fn reads_ranges(&self) -> bool {
        matches!(self.subject, Subject::Ranges(_))
    }

    fn of_ranges(command: &str, args: Args<'a>, order: Order) -> Result<Request<'a>, Fault> {
        let filter_at = position(&args[3..], "FILTER").map(|at| at + 3);
        let options = &args[3..filter_at.unwrap_or(args.len())];
        let mut range = Range::parse(command, &args[1..3 + options.len()], order, 1)?;
        let rest = &args[filter_at.ok_or_else(|| error("missing FILTER argument"))? + 1..];
        let shown = shown(options)?;
        if position(options, "GROUPBY").is_some() {
            return Err(error("GROUPBY should always come after filter"));
        }
        // Redis's documentation puts it last, and its clients first.
        let last = rest.split_last().filter(|(last, _)| is_option(last, "EXCLUDEEMPTY"));
        let excludes_empty = last.is_some() || position(options, "EXCLUDEEMPTY").is_some();
        let rest = last.map_or(rest, |(_, rest)| rest);
        let (filters, grouping) = rest.split_at(position(rest, "GROUPBY").unwrap_or(rest.len()));
        if filters.is_empty() {
            return Err(error("missing labels for filter argument"));
        }
        let matchers = Matchers::parse(filters)?;
        let grouping = match *grouping {
            [] => None,
            [_, label, keyword, name] if is_option(keyword, "REDUCE") => {
                Some((label, reducer(name).ok_or_else(|| error("Invalid reducer type"))?))
            }
            _ => return Err(wrong_arity(command)),
        };
        let query = range.queries.swap_remove(0);
        if grouping.is_some() && query.width() > 1 {
            return Err(error("GROUPBY is not allowed when multiple aggregators are specified"));
        } else if grouping.is_some() && excludes_empty {
            return Err(error("EXCLUDEEMPTY is not allowed with GROUPBY"));
        }
        let subject = Subject::Ranges(Ranges { query, excludes_empty, grouping });
        Ok(Request { matchers, subject, shown, wants_latest: range.wants_latest })
    }

    /// The number of values in a row.
    pub(super) fn width(&self) -> usize {
        match &self.subject {
            Subject::Ranges(ranges) => ranges.query.width(),
            _ => 1,
        }
    }
}

fn reducer(name: &[u8]) -> Option<Aggregator> {
    use Aggregator::{First, Last, Twa};
    Aggregator::named(name).filter(|it| !matches!(it, First | Last | Twa))
}

fn shown(options: Args<'_>) -> Result<Shown<'_>, Fault> {
    let has_all = position(options, "WITHLABELS").is_some();
    let Some(at) = position(options, "SELECTED_LABELS") else {
        return Ok(if has_all { Shown::All } else { Shown::None });
    };
    let rest = &options[at + 1..];
    let is_keyword = |arg: &&[u8]| KEYWORDS.iter().any(|keyword| is_option(arg, keyword));
    match &rest[..rest.iter().position(is_keyword).unwrap_or(rest.len())] {
        [] => Err(error("SELECT_LABELS should have at least 1 parameter")),
        _ if has_all => Err(error("cannot accept WITHLABELS and SELECT_LABELS together")),
        names => Ok(Shown::Selected(names)),
    }
}
