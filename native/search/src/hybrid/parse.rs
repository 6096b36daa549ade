//! The arguments of `FT.HYBRID`, which are translated into two searches and an aggregation.

use crate::arguments::{Arguments, keyword, non_negative};
use crate::error::{Result, excerpt, invalid, unsupported};
use crate::limits::{MAX_LIST_ITEMS, MAX_RESULTS};
use crate::words::is_word_byte;

/// Redis's defaults.
const DEFAULT_NEIGHBORS: usize = 10;
const DEFAULT_WINDOW: usize = 20;
const DEFAULT_RANK_CONSTANT: f64 = 60.0;
const DEFAULT_WEIGHTS: [f64; 2] = [0.3, 0.7];

/// The name of the distance in the vector search.
pub(super) const DISTANCE: &str = "__hybrid_distance";

/// The parameter that holds a vector which was given in place.
const VECTOR: &str = "__hybrid_vector";

#[derive(Clone, Copy)]
pub(super) enum Fusion {
    /// The sum of 1 / (constant + rank).
    Ranks { constant: f64 },
    /// The weighted sum of the text's score and the vector's similarity.
    Scores { weights: [f64; 2] },
}

pub(super) struct Written<'a> {
    pub text_query: &'a [u8],
    pub scorer: Option<&'a [u8]>,
    pub vector_query: Vec<u8>,
    pub fusion: Fusion,
    /// The hits that are taken from each search.
    pub window: usize,
    /// `YIELD_SCORE_AS` of the text, the vector and their combination.
    pub score_names: [Option<&'a [u8]>; 3],
    /// `TIMEOUT`, which the searches need too.
    pub shared: Vec<&'a [u8]>,
    /// Names and values.
    pub parameters: Vec<&'a [u8]>,
    /// The steps of the aggregation.
    pub steps: Vec<&'a [u8]>,
    /// The arguments of their `LOAD`.
    pub loaded: Vec<&'a [u8]>,
}

impl<'a> Written<'a> {
    pub fn parse(all: &'a [&'a [u8]]) -> Result<Written<'a>> {
        let input = &mut Arguments::new(all);
        if !input.accept("SEARCH") {
            return Err(invalid!("SEARCH keyword is required"));
        }
        let mut written = Written {
            text_query: input.value("SEARCH")?,
            scorer: None,
            vector_query: Vec::new(),
            fusion: Fusion::Ranks { constant: DEFAULT_RANK_CONSTANT },
            window: DEFAULT_WINDOW,
            score_names: [None; 3],
            shared: Vec::new(),
            parameters: Vec::new(),
            steps: Vec::new(),
            loaded: Vec::new(),
        };
        while !input.accept("VSIM") {
            let option = input.next().ok_or_else(|| invalid!("VSIM keyword is required"))?;
            match keyword(option).as_str() {
                "SCORER" => written.scorer = Some(input.value("SCORER")?),
                "YIELD_SCORE_AS" => written.score_names[0] = Some(input.value("YIELD_SCORE_AS")?),
                _ => return Err(invalid!("Unknown argument `{}` in SEARCH", excerpt(option))),
            }
        }
        written.parse_vector(input)?;
        if input.accept("COMBINE") {
            written.parse_fusion(input)?;
        }
        written.parse_rest(input)?;
        Ok(written)
    }

    /// Parses what follows `VSIM`, and writes it in the query language.
    fn parse_vector(&mut self, input: &mut Arguments<'a>) -> Result<()> {
        let field = input.value("VSIM")?.strip_prefix(b"@");
        let field =
            escaped(field.ok_or_else(|| invalid!("Missing @ prefix for vector field name"))?);
        let vector = match input.value("VSIM")? {
            [b'$', name @ ..] if name.iter().copied().all(is_word_byte) => name,
            blob => {
                self.parameters.extend([VECTOR.as_bytes(), blob]);
                VECTOR.as_bytes()
            }
        };
        let is_range = input.accept("RANGE");
        let is_counted = is_range || input.accept("KNN");
        let options = if is_counted { input.list("VSIM", MAX_LIST_ITEMS)? } else { &[] };
        let (mut options, mut attributes) = (Arguments::new(options), Vec::new());
        let mut size = (!is_range).then(|| DEFAULT_NEIGHBORS.to_string().into_bytes());
        while let Some(option) = options.next() {
            let name = keyword(option);
            match (name.as_str(), options.value(&name)?) {
                ("K", count) if !is_range => size = Some(escaped(count)),
                ("RADIUS", radius) if is_range => size = Some(escaped(radius)),
                ("YIELD_SCORE_AS", name) => self.score_names[1] = Some(name),
                ("EF_RUNTIME" | "SEARCH_WINDOW_SIZE" | "EPSILON" | "SHARD_K_RATIO", value) => {
                    attributes.extend([b"$", option, b":", &escaped(value), b";"].concat());
                }
                _ => return Err(unsupported("VSIM option", option)),
            }
        }
        let size = size.ok_or_else(|| invalid!("Missing required argument RADIUS"))?;
        let mut filter = None;
        if input.accept("FILTER") {
            filter = Some(parse_filter(input, &mut attributes)?);
        }
        if input.accept("YIELD_SCORE_AS") {
            self.score_names[1] = Some(input.value("YIELD_SCORE_AS")?);
        }
        // Here, a filter without a count is a step of the aggregation.
        let mut ahead = *input;
        if filter.is_none() && ahead.accept("FILTER") && is_counted_filter(ahead) {
            *input = ahead;
            filter = Some(parse_filter(input, &mut attributes)?);
        }
        let filter = filter.unwrap_or(b"*");
        let clause = match is_range {
            true => [b" @", &field[..], b":[VECTOR_RANGE ", &size].concat(),
            false => [b"=>[KNN ", &size[..], b" @", &field].concat(),
        };
        let end = format!("$YIELD_DISTANCE_AS:{DISTANCE}}}");
        let parts =
            [b"(", filter, b")", &clause, b" $", vector, b"]=>{", &attributes, end.as_bytes()];
        self.vector_query = parts.concat();
        Ok(())
    }

    /// Parses what follows `COMBINE`.
    fn parse_fusion(&mut self, input: &mut Arguments<'a>) -> Result<()> {
        let method = input.value("COMBINE")?;
        match keyword(method).as_str() {
            "RRF" => (),
            "LINEAR" => self.fusion = Fusion::Scores { weights: DEFAULT_WEIGHTS },
            _ => return Err(unsupported("Combination", method)),
        }
        let is_counted = input.peek().is_some_and(|next| next.iter().all(u8::is_ascii_digit));
        let list = if is_counted { input.list("COMBINE", MAX_LIST_ITEMS)? } else { &[] };
        let mut options = Arguments::new(list);
        while let Some(option) = options.next() {
            let name = keyword(option);
            let mut number = || non_negative(options.value(&name)?, &name);
            match (name.as_str(), &mut self.fusion) {
                ("CONSTANT", Fusion::Ranks { constant }) => *constant = number()?,
                ("ALPHA", Fusion::Scores { weights }) => weights[0] = number()?,
                ("BETA", Fusion::Scores { weights }) => weights[1] = number()?,
                ("WINDOW", _) => self.window = options.integer(&name, 1..=MAX_RESULTS)?,
                ("YIELD_SCORE_AS", _) => self.score_names[2] = Some(options.value(&name)?),
                _ => return Err(unsupported("COMBINE option", option)),
            }
        }
        if input.accept("YIELD_SCORE_AS") {
            self.score_names[2] = Some(input.value("YIELD_SCORE_AS")?);
        }
        Ok(())
    }

    /// Separates the shared options from the steps, whose values may look like options.
    fn parse_rest(&mut self, input: &mut Arguments<'a>) -> Result<()> {
        while let Some(argument) = input.next() {
            let option = keyword(argument);
            // Its values before a counted list, if it has one.
            let (value_count, has_list) = match option.as_str() {
                "PARAMS" => {
                    self.parameters.extend(input.list(&option, 2 * MAX_LIST_ITEMS)?);
                    continue;
                }
                "TIMEOUT" => {
                    self.shared.extend([argument, input.value(&option)?]);
                    continue;
                }
                // It permits any order.
                "NOSORT" => continue,
                "LOAD" if input.peek() == Some(b"*") => (1, false),
                "LOAD" | "GROUPBY" | "SORTBY" => (0, true),
                "REDUCE" => (1, true),
                "APPLY" | "AS" | "FILTER" | "MAX" => (1, false),
                "LIMIT" => (2, false),
                _ => return Err(unsupported("Option", argument)),
            };
            let start = self.steps.len();
            self.steps.push(argument);
            for _ in 0..value_count {
                self.steps.push(input.value(&option)?);
            }
            if has_list {
                self.steps.extend(input.peek());
                self.steps.extend(input.list(&option, MAX_LIST_ITEMS)?);
            }
            if option == "LOAD" {
                self.loaded.extend(&self.steps[start + 1..]);
            }
        }
        Ok(())
    }
}

/// Whether the arguments after `FILTER` begin with a count. A number can also be the query of the
/// older form, but then the end or an option follows.
fn is_counted_filter(mut input: Arguments<'_>) -> bool {
    const OPTIONS: &str = "YIELD_SCORE_AS COMBINE PARAMS TIMEOUT NOSORT LOAD GROUPBY SORTBY APPLY \
        FILTER LIMIT POLICY BATCH_SIZE";
    let Some((count, query)) = input.next().zip(input.next()) else { return false };
    let is_option = OPTIONS.split(' ').any(|it| it.as_bytes() == query);
    matches!(count, b"1" | b"3" | b"5") && !is_option
}

/// Parses what follows the `FILTER` of `VSIM`. Returns its query, and appends its policy to the
/// attributes of the vector clause.
fn parse_filter<'a>(input: &mut Arguments<'a>, attributes: &mut Vec<u8>) -> Result<&'a [u8]> {
    let mut counted = None;
    if is_counted_filter(*input) {
        counted = Some(Arguments::new(input.list("FILTER", MAX_LIST_ITEMS)?));
    }
    let options = counted.as_mut().unwrap_or(input);
    let query = options.value("FILTER")?;
    loop {
        let (name, value) = if options.accept("POLICY") {
            let is_exact = options.accept("ADHOC");
            ("HYBRID_POLICY", if is_exact { b"ADHOC_BF" } else { options.value("POLICY")? })
        } else if options.accept("BATCH_SIZE") {
            ("BATCH_SIZE", options.value("BATCH_SIZE")?)
        } else {
            break;
        };
        attributes.extend([b"$", name.as_bytes(), b":", &escaped(value), b";"].concat());
    }
    match counted.and_then(|rest| rest.peek()) {
        Some(option) => Err(unsupported("FILTER option", option)),
        None => Ok(query),
    }
}

/// A name or a value as the query language reads it.
fn escaped(text: &[u8]) -> Vec<u8> {
    let is_plain = |byte: u8| is_word_byte(byte) || byte == b'$';
    text.iter()
        .flat_map(|byte| [(!is_plain(*byte)).then_some(b'\\'), Some(*byte)])
        .flatten()
        .collect()
}
