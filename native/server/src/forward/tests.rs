//! Nodes joined by links that a test controls.
