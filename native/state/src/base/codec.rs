//! The encoding of stored values.

/// How the engine and its tools read a server's values.
pub fn value_codec() -> std::sync::Arc<dyn ferric_engine::Codec> {
    std::sync::Arc::new(ferric_values::registry::ValueCodec::default())
}
