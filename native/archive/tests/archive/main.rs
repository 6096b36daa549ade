//! The archive of real engines on simulated disks, in a simulated bucket, driven step by step.

mod backlog;
mod clusters;
mod copies;
mod scenarios;
mod simulation;
mod timelines;
mod world;
