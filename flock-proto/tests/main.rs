//! The tests of the protocol. They share one binary, because each binary takes long to build.

mod bugs;
mod clocks;
mod common;
mod corners;
mod demand;
mod direct;
mod features;
mod fences;
mod groundings;
mod hints;
mod leaving;
mod many;
mod membership;
mod outages;
mod placement;
mod rebalancing;
mod requests;
mod retirement;
mod reunion;
mod scale;
mod scenarios;
mod seals;
mod simulator;
mod standby;
mod stories;
mod streaming;
