//! The archive of real engines on simulated disks, in a simulated bucket, driven step by step.

mod backlog;
mod clocks;
mod clusters;
mod copies;
mod formats;
mod memory;
mod owners;
mod released;
mod repair;
mod scenarios;
mod simulation;
mod timelines;
mod world;
