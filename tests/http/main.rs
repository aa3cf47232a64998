//! The HTTP interface: its contract, bad input, sockets and the OpenAPI document.

mod adjustments;
mod after_sale;
mod backend;
mod bad_input;
mod bodies;
mod contract;
mod dot_names;
mod item_batches;
mod item_rules;
mod large_batches;
mod long_lists;
mod many_items;
mod messages;
mod names_and_keys;
mod openapi;
mod orders;
mod reference;
mod replacements;
mod routes;
mod sales_check;
mod schemas;
mod serve;
mod sold_out;
mod spellings;
