//! The tables and views that other programs use in SQL, on both stores.

mod calls;
mod columns;
mod inbox;
mod tables;
mod views;
