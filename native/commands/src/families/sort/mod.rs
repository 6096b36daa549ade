//! SORT and SORT_RO: sorting the elements of a list, set or sorted set.

mod options;
mod pattern;
mod related;
mod store;
mod vector;

use ferric_engine::{Entry, Keep, Locked, PageReader};
use ferric_values::list::{self, List};
use ferric_values::{Kind, registry};
use options::{Options, Order};
use pattern::Pattern;
use related::PatternReader;
use vector::{Strings, Weights, score};

use crate::context::{Args, Context};
use crate::families::key_specs::key;
use crate::fault::{Fault, Outcome, WRONG_TYPE};
use crate::notifications::Class;
use crate::stored::{
    Lookup, MAX_COPY, MAX_KEYS, charge_copies, clear, commit_as, has_pages, paged_bytes,
};
use crate::table::{Begin, Command, Find, Flag, KeySpec};

const NOT_A_SCORE: Fault = Fault::error("ERR One or more scores can't be converted into double");
/// With LIMIT, the elements from pages are cut down to it whenever they have doubled, and take at
/// least this many bytes.
const MIN_PRUNED_BYTES: usize = 256 << 10;

/// The family's part of the command table.
pub static COMMANDS: &[Command] = &[
    Command {
        name: "sort",
        flags: &[Flag::Write, Flag::DenyOom, Flag::MovableKeys],
        categories: &["write", "set", "sortedset", "list", "slow", "dangerous"],
        keys: &[SOURCE, PATTERNS, DESTINATION],
        since: "1.0.0",
        summary: "Sorts the elements of a list, a set or a sorted set, by themselves or by other \
                  keys, and returns or stores them, or what other keys hold for them.",
        handler: Some(sort),
        ..SORT
    },
    Command {
        name: "sort_ro",
        flags: &[Flag::Readonly, Flag::MovableKeys],
        categories: &["read", "set", "sortedset", "list", "slow", "dangerous"],
        keys: &[SOURCE, PATTERNS],
        since: "7.0.0",
        summary: "Sorts the elements of a list, a set or a sorted set like SORT, which could also \
                  store them.",
        handler: Some(sort_ro),
        ..SORT
    },
];

/// Defaults for both commands.
const SORT: Command = Command {
    arity: -2,
    group: "generic",
    complexity: "O(N*log(N)) for N elements, O(N) if their order stays",
    ..Command::BLANK
};

const SOURCE: KeySpec = key(&["RO", "access"]);

const PATTERNS: KeySpec = KeySpec {
    flags: &["RO", "access"],
    notes: "For the optional BY/GET keyword. It is marked 'unknown' because the key names derive \
            from the content of the key we sort",
    begin: Begin::Unknown,
    find: Find::Unknown,
};

const DESTINATION: KeySpec = KeySpec {
    flags: &["OW", "update"],
    notes: "For the optional STORE keyword. It is marked 'unknown' because the keyword can appear \
            anywhere in the argument array",
    begin: Begin::Unknown,
    find: Find::Unknown,
};

/// `SORT key [BY pattern] [LIMIT offset count] [GET pattern [GET pattern ...]] [ASC | DESC]
/// [ALPHA] [STORE destination]`
pub fn sort(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    run(ctx, args, &Options::parse(&args[2..], true, ctx.in_script)?)
}

/// `SORT_RO key [BY pattern] [LIMIT offset count] [GET pattern [GET pattern ...]] [ASC | DESC]
/// [ALPHA]`
pub fn sort_ro(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    run(ctx, args, &Options::parse(&args[2..], false, ctx.in_script)?)
}

fn run(ctx: &mut Context<'_, '_>, args: Args<'_>, options: &Options<'_>) -> Outcome {
    if let Some(option) = options.needs_any_key()
        && !ctx.caller.reads_all_keys(args)
    {
        let reason = "denied due to insufficient ACL permissions.";
        return Err(format!("ERR {option} option of SORT {reason}").into());
    }
    let (source, store) = (ctx.key(args[1]), options.store.map(|arg| ctx.key(arg)));
    let mut keys = PatternReader::new(ctx, store.is_some());
    let Context { access, reply, .. } = ctx;
    let lookup = keys.lookup;
    let mut locked;
    let loaded;
    if store.is_none() && !options.reads_other_keys() {
        loaded = lookup
            .view_paged(access, &source, |entry, pages| load(&lookup, entry, pages, options))?;
        // No pattern names a key, so no lock is needed from here on.
        locked = access.acquire_all([])?;
    } else {
        // Keys named by patterns depend on the elements, so they require locking every shard.
        locked = if options.reads_other_keys() {
            access.acquire_every()?
        } else {
            access.acquire_all(std::iter::once(&source).chain(&store))?
        };
        lookup.read(&mut locked, &source)?;
        loaded = lookup.again().with_pages(&mut locked, &source, Keep::Keys, |entry, pages| {
            load(&lookup, entry, pages, options)
        })?;
    }
    let total = loaded.count * options.columns().len();
    keys.lookup.bound(total, MAX_KEYS)?;
    let Some(store) = store else {
        let numbers = arrange(&mut keys, Some(&mut locked), &loaded, options)?;
        reply.array(total);
        let chosen = loaded.chosen(&numbers);
        return keys.each_value(Some(&mut locked), chosen, options.columns(), |value| {
            reply.bulk_or_null(value)
        });
    };
    let mut draft = None;
    let is_large =
        total.max(loaded.elements.len()) > MAX_KEYS || loaded.elements.bytes() > MAX_COPY;
    let change = if is_large && lookup.is_long() && !options.reads_other_keys() {
        // A destination on disk would otherwise restart the command after all its work.
        locked.exists(&store)?;
        let draft = draft.insert(locked.draft(&store, Box::<List>::default())?);
        locked.suspend(&[], Keep::Keys, || {
            // Freed without the lock.
            let loaded = loaded;
            store::prepare(draft, &result(&mut keys, None, &loaded, options)?)
        })??
    } else {
        list::put(result(&mut keys, Some(&mut locked), &loaded, options)?.iter(), 0)
    };
    reply.integer(total as i64);
    if total == 0 {
        return clear(&mut locked, ctx.events, store);
    }
    commit_as(&mut locked, ctx.events, (Class::List, "sortstore"), store, change)
}

/// The elements that STORE writes. `locked` is needed if the options read other keys.
fn result(
    keys: &mut PatternReader<'_>,
    mut locked: Option<&mut Locked<'_, '_>>,
    loaded: &Loaded,
    options: &Options<'_>,
) -> Result<Strings, Fault> {
    let numbers = arrange(keys, locked.as_deref_mut(), loaded, options)?;
    let mut result = Strings::default();
    keys.each_value(locked, loaded.chosen(&numbers), options.columns(), |value| {
        result.push(value.unwrap_or_default());
    })?;
    Ok(result)
}

/// The input of the sort.
struct Loaded {
    /// At least the elements up to the last requested one, or only those if their order is kept.
    elements: Strings,
    order: Order,
    /// The start and length of the requested range, after sorting.
    from: usize,
    count: usize,
}

impl Loaded {
    /// The requested elements, given the indices of all in their order.
    fn chosen<'l>(&'l self, numbers: &'l [usize]) -> impl Iterator<Item = &'l [u8]> {
        let chosen = &numbers[self.from..self.from + self.count];
        chosen.iter().map(|&number| self.elements.get(number))
    }
}

fn load(
    lookup: &Lookup<'_>,
    entry: Option<Entry<'_>>,
    pages: &mut PageReader<'_>,
    options: &Options<'_>,
) -> Result<Loaded, Fault> {
    let mut elements = Strings::default();
    let Some(entry) = entry else {
        let order = Order::Kept { reversed: false };
        return Ok(Loaded { elements, order, from: 0, count: 0 });
    };
    let is_set = match Kind::of(entry.meta.kind) {
        Some(Kind::Set) => true,
        Some(Kind::List | Kind::SortedSet) => false,
        _ => return Err(WRONG_TYPE),
    };
    let order = options.order(is_set);
    let len = registry::len(&entry)?;
    let (mut from, count) = options.limit(len);
    let (mut first, mut wanted) = (0, len);
    if let Order::Kept { reversed } = order {
        (first, wanted) = (if reversed { len - from - count } else { from }, count);
        from = 0;
    }
    lookup.bound(first + wanted, MAX_KEYS)?;
    // Elements that are their own weights can be dropped as soon as enough others precede them.
    let is_own_weight =
        order == Order::ByElements || order == Order::ByScores && options.by.is_none();
    let kept = if is_own_weight && has_pages(&entry) { wanted.min(from + count) } else { wanted };
    let share = |bytes: u64| bytes / len.max(1) as u64 * kept as u64;
    lookup.limit_reply(pages, || paged_bytes(&entry).map_or(0, share))?;
    let (mut read_bytes, mut prune_at) = (0, MIN_PRUNED_BYTES);
    registry::elements(&entry, first, wanted, pages, &mut |element| {
        elements.push(element);
        read_bytes += element.len();
        if elements.len() > kept && elements.bytes() + elements.len() > prune_at {
            elements = first_sorted(&elements, kept, order, options)?;
            prune_at = prune_at.max(2 * (elements.bytes() + elements.len()));
        }
        // Charged as they are read, because other requests use up the process's memory meanwhile.
        charge_copies(elements.bytes() as u64)?;
        lookup.bound(read_bytes, MAX_COPY)
    })?;
    Ok(Loaded { elements, order, from, count })
}

/// The first `count` of elements that are their own weights.
fn first_sorted(
    elements: &Strings,
    count: usize,
    order: Order,
    options: &Options<'_>,
) -> Result<Strings, Fault> {
    let weights = match order {
        Order::ByScores => {
            Weights::Scores(elements.iter().map(score).collect::<Option<_>>().ok_or(NOT_A_SCORE)?)
        }
        _ => Weights::Elements,
    };
    let mut first = Strings::default();
    let numbers = weights.order(elements, options.collation(), options.descending);
    numbers[..count].iter().for_each(|&number| first.push(elements.get(number)));
    Ok(first)
}

/// The indices of the elements in the requested order.
fn arrange(
    keys: &mut PatternReader<'_>,
    locked: Option<&mut Locked<'_, '_>>,
    loaded: &Loaded,
    options: &Options<'_>,
) -> Result<Vec<usize>, Fault> {
    let elements = &loaded.elements;
    let by = options.by.as_ref().unwrap_or(&Pattern::Element);
    let weights = match loaded.order {
        Order::Kept { reversed: false } => return Ok((0..elements.len()).collect()),
        Order::Kept { reversed: true } => return Ok((0..elements.len()).rev().collect()),
        Order::ByElements => Weights::Elements,
        Order::ByTexts => {
            let (mut texts, mut of) = (Strings::default(), Vec::with_capacity(elements.len()));
            keys.each_value(locked, elements.iter(), std::slice::from_ref(by), |value| {
                of.push(value.map(|_| texts.len()));
                value.into_iter().for_each(|value| texts.push(value));
            })?;
            Weights::Texts(texts, of)
        }
        Order::ByScores => {
            let mut scores = Vec::with_capacity(elements.len());
            keys.each_value(locked, elements.iter(), std::slice::from_ref(by), |value| {
                // A missing weight counts as 0.
                scores.push(value.map_or(Some(0.0), score));
            })?;
            let scores = scores.into_iter().collect::<Option<_>>();
            Weights::Scores(scores.ok_or(NOT_A_SCORE)?)
        }
    };
    Ok(weights.order(elements, options.collation(), options.descending))
}
