//! The reply of `FT.EXPLAIN`: the syntax tree of a query, in Redis's notation.

use super::{Clause, Pattern, Proximity, Query};
use crate::error::excerpt;
use crate::schema::Definition;

struct Printer<'a> {
    query: &'a Query,
    definition: &'a Definition,
    text: String,
    depth: usize,
}

/// Deeper levels are indented no further, which keeps the text proportional to the query.
const MAX_INDENTATION: usize = 32;

impl Query {
    /// One line for each node, and one more for the end of each that has children.
    pub fn explain(&self, definition: &Definition) -> String {
        let mut printer = Printer { query: self, definition, text: String::new(), depth: 0 };
        match &self.nearest {
            None => printer.clause(&self.filter),
            Some(nearest) => {
                let field = printer.name(self.vectors[nearest.clause].field);
                let end = format!(" => {{K={} nearest vectors in @{field}}}", nearest.count);
                printer.node("VECTOR {", &end, |printer| printer.clause(&self.filter));
            }
        }
        printer.text
    }
}

impl Printer<'_> {
    fn line(&mut self, line: &str) {
        self.text.extend(std::iter::repeat_n("  ", self.depth.min(MAX_INDENTATION)));
        self.text.extend([line, "\n"]);
    }

    fn node(&mut self, head: &str, end: &str, children: impl FnOnce(&mut Self)) {
        self.line(head);
        self.depth += 1;
        children(self);
        self.depth -= 1;
        self.line(&format!("}}{end}"));
    }

    fn parent(&mut self, head: &str, end: &str, children: &[Clause]) {
        self.node(head, end, |printer| children.iter().for_each(|child| printer.clause(child)));
    }

    fn name(&self, field: usize) -> String {
        String::from_utf8_lossy(&self.definition.fields[field].name).into_owned()
    }

    /// The parser bounds the recursion.
    fn clause(&mut self, clause: &Clause) {
        let one = std::slice::from_ref;
        match clause {
            Clause::And(parts, Proximity { slop: None, in_order: false, .. }) => {
                self.parent("INTERSECT {", "", parts);
            }
            Clause::And(parts, Proximity { slop: Some(0), in_order: true, .. }) => {
                self.parent("EXACT {", "", parts);
            }
            Clause::And(parts, Proximity { slop, in_order, .. }) => {
                let slop = slop.map_or(String::new(), |slop| format!(" $slop: {slop};"));
                self.parent(
                    "INTERSECT {",
                    &format!(" => {{{slop} $inorder: {in_order}; }}"),
                    parts,
                );
            }
            Clause::Or(parts) => self.parent("UNION {", "", parts),
            Clause::Not(inner) => self.parent("NOT{", "", one(inner)),
            Clause::Optional(inner) => self.parent("OPTIONAL{", "", one(inner)),
            Clause::Weighted(weight, inner) => {
                self.parent("{", &format!(" => {{ $weight: {weight}; }}"), one(inner));
            }
            _ => self.leaf(clause),
        }
    }

    fn leaf(&mut self, clause: &Clause) {
        let line = match clause {
            Clause::Word(fields, pattern) => return self.word(fields, pattern),
            Clause::Tags(field, patterns) => {
                let head = format!("TAG:@{} {{", self.name(*field));
                return self.node(&head, "", |printer| {
                    patterns.iter().for_each(|pattern| printer.line(&describe(pattern)));
                });
            }
            Clause::Range { field, min, max } => {
                format!(
                    "NUMERIC {{{} <= @{} <= {}}}",
                    number(*min),
                    self.name(*field),
                    number(*max)
                )
            }
            Clause::Radius { field, center, meters } => {
                let place = [center.longitude, center.latitude].map(number).join(",");
                format!("GEO {}:{{{place} --> {} m}}", self.name(*field), number(*meters))
            }
            Clause::Shape { field, relation, .. } => {
                format!("GEOSHAPE{{@{} {relation:?}}}", self.name(*field))
            }
            Clause::VectorRange(at) => {
                let clause = &self.query.vectors[*at];
                format!("VECTOR {{@{} within {}}}", self.name(clause.field), clause.radius)
            }
            Clause::Missing(field) => format!("ISMISSING{{{}}}", self.name(*field)),
            Clause::Keys(keys) => format!("IDS {{{} keys}}", keys.len()),
            Clause::All => "<WILDCARD>".into(),
            _ => "<empty>".into(),
        };
        self.line(&line);
    }

    fn word(&mut self, fields: &[usize], pattern: &Pattern) {
        let scope = match fields == &*self.definition.text_fields {
            true => String::new(),
            false => {
                let names: Vec<String> = fields.iter().map(|field| self.name(*field)).collect();
                format!("@{}:", if names.is_empty() { "NULL".into() } else { names.join("|") })
            }
        };
        let (own, groups) = match pattern {
            Pattern::Synonyms(own, groups) => (&**own, &groups[..]),
            Pattern::Stemmed { .. } => (pattern, &[][..]),
            _ => return self.line(&format!("{scope}{}", describe(pattern))),
        };
        self.node(&format!("{scope}UNION {{"), "", |printer| {
            printer.line(&describe(own));
            for group in groups {
                printer.line(&format!("~{}(expanded)", excerpt(&group.name)));
            }
            if let Pattern::Stemmed { word, stem } = own {
                let text = String::from_utf8_lossy(stem);
                printer.line(&format!("+{text}(expanded)"));
                if stem != word {
                    printer.line(&format!("{text}(expanded)"));
                }
            }
        });
    }
}

fn describe(pattern: &Pattern) -> String {
    let text = String::from_utf8_lossy;
    match pattern {
        Pattern::Exact(word) | Pattern::Stemmed { word, .. } => text(word).into_owned(),
        Pattern::Synonyms(own, _) => describe(own),
        Pattern::Prefix(prefix) => format!("PREFIX{{{}*}}", text(prefix)),
        Pattern::Suffix(suffix) => format!("SUFFIX{{*{}}}", text(suffix)),
        Pattern::Infix(finder) => format!("INFIX{{*{}*}}", text(finder.needle())),
        Pattern::Wildcard(glob) => format!("WILDCARD{{{}}}", text(glob)),
        Pattern::Fuzzy(word, _) => format!("FUZZY{{{}}}", String::from_iter(word)),
    }
}

/// With six decimals, unless those would hide that a bound is exclusive.
fn number(value: f64) -> String {
    let rounded = format!("{value:.6}");
    if rounded.parse() == Ok(value) { rounded } else { format!("{value:?}") }
}
