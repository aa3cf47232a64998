//! Fuzzes the configuration file.

use holdfast_server::config::NodeConfig;
use rand::RngExt;
use rand::rngs::SmallRng;

use crate::campaign::{bend, bounded, campaign, place};

const VALUES: [&str; 16] = [
    "\"\"",
    "-1",
    "0",
    "18446744073709551616",
    "1e400",
    "nan",
    "[]",
    "{}",
    "true",
    "'''",
    "[[x]]",
    "127.0.0.1:99999",
    "\u{0}",
    "é",
    "2026-01-01",
    "\"a\\u0000b\"",
];

fn text_of(rng: &mut SmallRng, whole: &str) -> String {
    if rng.random_bool(0.5) {
        // Replace the value of one key.
        let mut lines: Vec<String> = whole.lines().map(str::to_owned).collect();
        for _ in 0..rng.random_range(1..5) {
            let at = place(rng, lines.len());
            let value = VALUES[place(rng, VALUES.len())];
            let key =
                lines[at].trim_start_matches("# ").split('=').next().unwrap_or("x").to_owned();
            lines[at] = format!("{key} = {value}");
        }
        return lines.join("\n");
    }
    let mut bytes = whole.as_bytes().to_vec();
    bend(rng, &mut bytes, &[]);
    String::from_utf8_lossy(&bytes).into_owned()
}

/// An invalid configuration reports every fault; a valid one can be written and read again.
#[test]
fn configurations_are_valid_or_their_faults_are_reported() {
    let whole = NodeConfig::default().to_toml_documented();
    let keys: Vec<String> = whole
        .lines()
        .filter_map(|line| line.trim_start_matches("# ").split_once(" = "))
        .map(|(key, _)| key.to_owned())
        .collect();
    campaign("configurations", |rng| {
        let text = text_of(rng, &whole);
        let value = |rng: &mut SmallRng| VALUES[place(rng, VALUES.len())].to_owned();
        let key = keys[place(rng, keys.len())].to_uppercase();
        let env = [(format!("HOLDFAST_RAFT__{key}"), value(rng))];
        let env = env.into_iter().filter(|_| rng.random_bool(0.2)).collect::<Vec<_>>();
        let flags = [(format!("http.{}", keys[place(rng, keys.len())]), value(rng))];
        let flags = flags.into_iter().filter(|_| rng.random_bool(0.2)).collect::<Vec<_>>();
        let bound = text.len() * 256 + (8 << 20);
        let made = bounded(bound, || NodeConfig::from_parts(Some(&text), env, flags));
        match made {
            Ok(config) => {
                config.validate().expect("what was read is valid");
                let again = NodeConfig::from_parts(Some(&config.to_toml_documented()), [], []);
                assert_eq!(again.expect("what was written is valid"), config);
            }
            Err(error) => assert!(error.to_string().len() > 40, "{error}"),
        }
    });
}
