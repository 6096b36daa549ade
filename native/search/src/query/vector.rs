//! The `KNN` and `VECTOR_RANGE` clauses.

use ferric_values::numbers::parse_f64;

use super::condition::FieldName;
use super::parse::Parser;
use super::{Clause, Nearest, VectorClause};
use crate::arguments::{integer, keyword, non_negative};
use crate::error::{Error, Result, excerpt, invalid, unsupported};
use crate::limits::{MAX_LIST_ITEMS, MAX_RESULTS, MAX_VECTOR_CLAUSES};
use crate::schema::{FieldType, GraphOptions};
use crate::vector::decode;

impl Parser<'_> {
    /// Parses what follows the `=>` after a query's filter.
    pub fn nearest(&mut self) -> Result<Nearest> {
        self.scanner.expect("[")?;
        if !self.scanner.accept_keyword("KNN") {
            return Err(self.scanner.error());
        }
        let count = integer(&self.value()?, "KNN", 0..=MAX_RESULTS)?;
        let name = self.field_name()?;
        let (clause, graph) = self.vector_clause(&name, f32::INFINITY)?;
        let mut options = Vec::new();
        while !self.scanner.accept("]") {
            if options.len() == MAX_LIST_ITEMS {
                return Err(self.scanner.error());
            }
            options.push((self.scanner.word()?, self.value()?));
        }
        options.extend(self.attributes()?);
        let field = &self.definition.fields[self.vectors[clause].field];
        let mut alias = [b"__", &field.name[..], b"_score"].concat();
        let (mut width, mut exact) = (graph.map(|graph| graph.ef_runtime), false);
        for (option, value) in options {
            match keyword(&option).as_str() {
                "AS" | "YIELD_DISTANCE_AS" => alias = value,
                name @ ("EF_RUNTIME" | "SEARCH_WINDOW_SIZE") => {
                    graph.ok_or_else(|| needs_graph(name))?;
                    width = Some(integer(&value, name, 1..=MAX_RESULTS)?);
                }
                "HYBRID_POLICY" => {
                    exact = match keyword(&value).as_str() {
                        "ADHOC_BF" => true,
                        "BATCHES" => false,
                        _ => return Err(unsupported("Hybrid policy", &value)),
                    }
                }
                // The filter is applied during the search of the graph, so there are no batches.
                "BATCH_SIZE" => _ = integer(&value, "BATCH_SIZE", 1..=usize::MAX)?,
                // They tune the buffers of Redis's own search of `SVS-VAMANA`.
                "SEARCH_BUFFER_CAPACITY" => {
                    integer(&value, "SEARCH_BUFFER_CAPACITY", 1..=usize::MAX)?;
                }
                "USE_SEARCH_HISTORY" if ["ON", "OFF", "AUTO"].contains(&&*keyword(&value)) => (),
                // It permits a group to return fewer neighbors. Here each returns all.
                "SHARD_K_RATIO" => {
                    if !parse_f64(&value).is_some_and(|ratio| ratio > 0.0 && ratio <= 1.0) {
                        return Err(invalid!("SHARD_K_RATIO must be above 0 and at most 1"));
                    }
                }
                _ => return Err(unsupported("KNN option", &option)),
            }
        }
        self.set_alias(clause, alias)?;
        Ok(Nearest { clause, count, width: width.filter(|_| !exact) })
    }

    /// Parses what follows `[VECTOR_RANGE`.
    pub fn vector_range(&mut self, name: &FieldName) -> Result<Clause> {
        let radius = parse_f64(&self.value()?).filter(|radius| *radius >= 0.0);
        let radius = radius.ok_or_else(|| {
            invalid!("Error parsing vector similarity query: the radius must be at least 0")
        })?;
        let (clause, _) = self.vector_clause(name, radius as f32)?;
        self.scanner.expect("]")?;
        Ok(Clause::VectorRange(clause))
    }

    pub fn set_range_attribute(&mut self, at: usize, name: &[u8], value: Vec<u8>) -> Result<()> {
        match (keyword(name).as_str(), &mut self.vectors[at].epsilon) {
            ("YIELD_DISTANCE_AS", _) => self.set_alias(at, value)?,
            ("EPSILON", Some(epsilon)) => *epsilon = non_negative(&value, "EPSILON")?,
            ("EPSILON", None) => return Err(needs_graph("EPSILON")),
            _ => return Err(unsupported("VECTOR_RANGE attribute", name)),
        }
        Ok(())
    }

    /// Reads the parameter that holds the vector, and adds the clause.
    fn vector_clause(
        &mut self,
        name: &FieldName,
        radius: f32,
    ) -> Result<(usize, Option<GraphOptions>)> {
        let field = self.require(name, Some("VECTOR"))?;
        self.scanner.skip_spaces();
        let (Some(blob), FieldType::Vector(options)) =
            (self.parameter()?, &self.definition.fields[field].kind)
        else {
            return Err(self.scanner.error());
        };
        if self.vectors.len() == MAX_VECTOR_CLAUSES {
            return Err(invalid!("The query has more than {MAX_VECTOR_CLAUSES} vector clauses"));
        }
        let vector = decode(options, blob)
            .map_err(|cause| invalid!("Error parsing vector similarity query: query {cause}"))?;
        let epsilon = options.graph.map(|graph| graph.epsilon);
        self.vectors.push(VectorClause { field, vector, alias: None, radius, epsilon });
        Ok((self.vectors.len() - 1, options.graph))
    }

    fn set_alias(&mut self, at: usize, alias: Vec<u8>) -> Result<()> {
        if self.definition.field_named(&alias).is_some() {
            return Err(invalid!("Property `{}` already exists in schema", excerpt(&alias)));
        }
        if self.vectors.iter().any(|clause| clause.alias.as_ref() == Some(&alias)) {
            return Err(invalid!("Property `{}` specified more than once", excerpt(&alias)));
        }
        self.vectors[at].alias = Some(alias);
        Ok(())
    }
}

fn needs_graph(option: &str) -> Error {
    invalid!("Error parsing vector similarity parameters: Invalid option {option} for a FLAT field")
}
