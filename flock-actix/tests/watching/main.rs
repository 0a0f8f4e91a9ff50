//! Metrics, health, traces, the JSON API and the live page.

mod alerts;
mod api;
mod api_page;
mod application;
mod birds;
mod board;
mod client;
#[path = "../common/mod.rs"]
mod common;
mod directions;
mod fixtures;
mod health;
mod inbox;
mod keyboard;
mod mails;
mod many_failures;
mod metrics;
mod moves;
mod notices;
#[allow(dead_code, reason = "the tests of views use the rest")]
#[path = "../views/shop.rs"]
mod orders;
mod outage;
mod page;
mod phone;
mod problems;
mod proxy;
mod refusals;
mod shop;
mod slow_methods;
mod transactions;
mod views;
#[allow(dead_code, reason = "the tests of logs use the rest")]
#[path = "../views/wallets.rs"]
mod wallets;
