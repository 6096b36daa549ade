//! Runs the models.

mod handover;
mod index;
mod reservation;
mod sharing;
