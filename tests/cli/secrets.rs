//! A secret that is redirected into a file can be read only by that file's owner.

use std::fs::Permissions;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::process::Command;

use crate::collapse::with_node;
use crate::scripted::{Scripted, json as answer};

/// Runs a command with stdout in a file that every user can read. Returns the file's new mode.
fn mode_after(url: &str, line: &str) -> u32 {
    let file = tempfile::tempfile().expect("a file");
    file.set_permissions(Permissions::from_mode(0o664)).expect("it is ours");
    let output = Command::new(env!("CARGO_BIN_EXE_holdfast"))
        .env_remove("HOLDFAST_TENANT")
        .env("HOLDFAST_URL", url)
        .args(line.split(' '))
        .stdout(file.try_clone().expect("a second handle"))
        .output()
        .expect("the binary runs");
    let written = file.metadata().expect("it exists");
    assert!(output.status.success() && written.len() > 0, "{line}: {output:?}");
    written.mode() & 0o777
}

#[test]
fn tokens_and_backup_make_their_file_private_and_other_output_does_not() {
    with_node(|url| {
        for (line, mode) in [
            ("token create --all-tenants --scope read --name reader", 0o600),
            ("backup --to -", 0o600),
            ("node add --learner --no-wait --json", 0o600),
            ("token list --json", 0o664),
            ("item export", 0o664),
        ] {
            assert_eq!(mode_after(url, line), mode, "{line}");
        }
    });
}

#[test]
fn webhook_secret_and_draw_key_make_their_file_private() {
    for (line, body) in [
        ("webhook set orders https://shop.example.com/in", r#"{"name":"orders","secret":"s"}"#),
        ("item draw x --key", r#"{"key":"k","commitment":"c"}"#),
    ] {
        let node = Scripted::start((0..9).map(|_| answer(200, body)).collect());
        assert_eq!(mode_after(&node.url(), line), 0o600, "{line}");
    }
}
