//! Runs the models.

mod fence;
mod handover;
mod index;
mod reservation;
mod sharing;
