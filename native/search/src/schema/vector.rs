//! The options of a vector field.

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

impl VectorOptions {
    /// Parses the arguments after `VECTOR`.
    pub fn parse(arguments: &mut Arguments<'_>) -> Result<VectorOptions> {
        let algorithm = arguments.value("VECTOR")?;
        let mut graph = match keyword(algorithm).as_str() {
            "FLAT" => None,
            "HNSW" => Some(GraphOptions {
                degree: 16,
                ef_construction: 200,
                ef_runtime: 10,
                epsilon: 0.01,
            }),
            _ => return Err(unsupported("Vector algorithm", algorithm)),
        };
        let (mut element, mut dimensions, mut metric) = (None, None, None);
        let mut options = Arguments::new(arguments.list("VECTOR", MAX_LIST_ITEMS)?);
        while let Some(option) = options.next() {
            let name = keyword(option);
            match (name.as_str(), &mut graph) {
                ("TYPE", _) => element = Some(ElementType::parse(options.value(&name)?)?),
                ("DIM", _) => dimensions = Some(options.integer(&name, 1..=MAX_DIMENSIONS)?),
                ("DISTANCE_METRIC", _) => metric = Some(Metric::parse(options.value(&name)?)?),
                // Hints for preallocation. Each vector is allocated when it is added.
                ("INITIAL_CAP" | "BLOCK_SIZE", _) => _ = options.integer(&name, 0..=usize::MAX)?,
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

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Metric {
    /// One minus the inner product of vectors that were normalized when they were read.
    Cosine,
    /// One minus the inner product.
    InnerProduct,
    /// The square of the Euclidean distance, as in Redis.
    Euclidean,
}

impl Metric {
    pub fn parse(name: &[u8]) -> Result<Metric> {
        let all = [Metric::Cosine, Metric::InnerProduct, Metric::Euclidean];
        let found = all.into_iter().find(|metric| metric.name() == keyword(name));
        found.ok_or_else(|| unsupported("Distance metric", name))
    }

    pub fn name(self) -> &'static str {
        match self {
            Metric::Cosine => "COSINE",
            Metric::InnerProduct => "IP",
            Metric::Euclidean => "L2",
        }
    }
}
