//! The archive of real engines on simulated disks, in a simulated bucket, driven step by step.

mod scenarios;
mod simulation;
mod world;
