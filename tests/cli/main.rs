//! The command line and the client library, against scripted servers and a real ledger.

mod client;
mod collapse;
mod count_sheet;
mod deliveries;
mod dev;
mod endings;
mod floors;
mod gateways;
mod hall;
mod import;
mod item_kinds;
mod lifetimes;
mod manual;
mod members;
#[path = "../kit/node.rs"]
mod node;
mod operator;
mod order_changes;
mod orders;
mod paths;
mod reasons;
mod regional_deliveries;
mod resume;
mod returns;
mod sales;
mod scripted;
mod shop_advice;
mod shop_files;
mod shop_numbers;
mod shop_parents;
mod shop_statuses;
mod stalled_log;
mod stock;
mod stray_quotes;
mod verbs;
mod with_ledger;
