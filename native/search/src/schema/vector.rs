//! The options of a vector field.

pub(crate) use ferric_vectors::Metric;

use crate::arguments::{Arguments, keyword, non_negative};
use crate::error::{Error, Result, invalid, unsupported};
use crate::limits::{
    MAX_DIMENSIONS, MAX_EF_CONSTRUCTION, MAX_GRAPH_DEGREE, MAX_LIST_ITEMS, MAX_RESULTS,
};

#[derive(Clone, Copy)]
pub(crate) struct VectorOptions {
    pub element: ElementType,
    pub dimensions: usize,
    pub metric: Metric,
    /// `None` for `FLAT`.
    pub graph: Option<GraphOptions>,
    /// The graph was asked for as `SVS-VAMANA`, which has other names for its options.
    pub is_vamana: bool,
    /// The name that `COMPRESSION` was given. With any, the index has a byte for each element.
    pub compression: Option<&'static str>,
}

/// The parameters of HNSW.
#[derive(Clone, Copy)]
pub(crate) struct GraphOptions {
    /// `M`: links per node on the upper layers. The lowest layer has twice as many.
    pub degree: usize,
    pub ef_construction: usize,
    pub ef_runtime: usize,
    /// By which fraction a range query looks beyond its radius.
    pub epsilon: f64,
}

/// All stand for one byte per element. Redis Open Source also treats those of `SVS-VAMANA` so.
const COMPRESSIONS: [&str; 7] =
    ["SQ8", "LVQ8", "LVQ4", "LVQ4x4", "LVQ4x8", "LeanVec4x8", "LeanVec8x8"];

impl VectorOptions {
    /// The name of its algorithm.
    pub fn algorithm(&self) -> &'static str {
        match self.graph {
            None => "FLAT",
            Some(_) if self.is_vamana => "SVS-VAMANA",
            Some(_) => "HNSW",
        }
    }

    /// Parses the arguments after `VECTOR`.
    pub fn parse(arguments: &mut Arguments<'_>) -> Result<VectorOptions> {
        let algorithm = arguments.value("VECTOR")?;
        let mut graph = match keyword(algorithm).as_str() {
            "FLAT" => None,
            "HNSW" | "SVS-VAMANA" => Some(GraphOptions {
                degree: 16,
                ef_construction: 200,
                ef_runtime: 10,
                epsilon: 0.01,
            }),
            _ => return Err(unsupported("Vector algorithm", algorithm)),
        };
        let is_vamana = keyword(algorithm) == "SVS-VAMANA";
        let mut compression = None;
        let (mut element, mut dimensions, mut metric) = (None, None, None);
        let mut options = Arguments::new(arguments.list("VECTOR", MAX_LIST_ITEMS)?);
        while let Some(option) = options.next() {
            let name = keyword(option);
            match (name.as_str(), &mut graph) {
                ("TYPE", _) => element = Some(ElementType::parse(options.value(&name)?)?),
                ("DIM", _) => dimensions = Some(options.integer(&name, 1..=MAX_DIMENSIONS)?),
                ("DISTANCE_METRIC", _) => metric = Some(parse_metric(options.value(&name)?)?),
                // Hints for preallocation. Each vector is allocated when it is added.
                ("INITIAL_CAP" | "BLOCK_SIZE", _) => _ = options.integer(&name, 0..=usize::MAX)?,
                ("COMPRESSION", _) => {
                    let method = options.value(&name)?;
                    let known =
                        COMPRESSIONS.iter().find(|it| method.eq_ignore_ascii_case(it.as_bytes()));
                    compression = Some(*known.ok_or_else(|| unsupported("Compression", method))?);
                }
                // Each vector has a scale of its own, so none has to wait for training.
                ("TRAINING_THRESHOLD", _) if is_vamana => {
                    options.integer(&name, 0..=usize::MAX)?;
                }
                ("GRAPH_MAX_DEGREE", Some(graph)) if is_vamana => {
                    graph.degree = options.integer(&name, 4..=2 * MAX_GRAPH_DEGREE)?.div_ceil(2);
                }
                ("CONSTRUCTION_WINDOW_SIZE", Some(graph)) if is_vamana => {
                    graph.ef_construction = options.integer(&name, 1..=MAX_EF_CONSTRUCTION)?;
                }
                ("SEARCH_WINDOW_SIZE", Some(graph)) if is_vamana => {
                    graph.ef_runtime = options.integer(&name, 1..=MAX_RESULTS)?;
                }
                ("M", Some(graph)) => {
                    graph.degree = options.integer(&name, 2..=MAX_GRAPH_DEGREE)?
                }
                ("EF_CONSTRUCTION", Some(graph)) => {
                    graph.ef_construction = options.integer(&name, 1..=MAX_EF_CONSTRUCTION)?;
                }
                ("EF_RUNTIME", Some(graph)) => {
                    graph.ef_runtime = options.integer(&name, 1..=MAX_RESULTS)?;
                }
                ("EPSILON", Some(graph)) => {
                    graph.epsilon = non_negative(options.value(&name)?, &name)?;
                }
                _ => return Err(unsupported(&format!("{} option", keyword(algorithm)), option)),
            }
        }
        let missing = |option: &str| -> Error {
            invalid!("Missing mandatory parameter: a vector field needs the {option} argument")
        };
        Ok(VectorOptions {
            element: element.ok_or_else(|| missing("TYPE"))?,
            dimensions: dimensions.ok_or_else(|| missing("DIM"))?,
            metric: metric.ok_or_else(|| missing("DISTANCE_METRIC"))?,
            graph,
            is_vamana,
            compression,
        })
    }
}

#[derive(Clone, Copy)]
pub(crate) enum ElementType {
    Float32,
    Float64,
    Float16,
    BFloat16,
    Int8,
    Uint8,
}

impl ElementType {
    pub fn parse(name: &[u8]) -> Result<ElementType> {
        use ElementType::*;
        let all = [Float32, Float64, Float16, BFloat16, Int8, Uint8];
        let found = all.into_iter().find(|element| element.name() == keyword(name));
        found.ok_or_else(|| unsupported("Vector type", name))
    }

    pub fn name(self) -> &'static str {
        match self {
            ElementType::Float32 => "FLOAT32",
            ElementType::Float64 => "FLOAT64",
            ElementType::Float16 => "FLOAT16",
            ElementType::BFloat16 => "BFLOAT16",
            ElementType::Int8 => "INT8",
            ElementType::Uint8 => "UINT8",
        }
    }
}

fn parse_metric(name: &[u8]) -> Result<Metric> {
    let all = [Metric::Cosine, Metric::InnerProduct, Metric::Euclidean];
    let found = all.into_iter().find(|metric| metric.name() == keyword(name));
    found.ok_or_else(|| unsupported("Distance metric", name))
}
