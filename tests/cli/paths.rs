//! No command takes a URL for a local path.

use std::process::Command;

/// `backup --to s3://bucket/x` used to exit 0, with its file in a local folder named `s3:`.
#[test]
fn url_in_place_of_a_path_is_refused_and_nothing_is_written() {
    let dir = tempfile::tempdir().expect("a directory");
    for (line, variable) in [
        ("backup --to s3://bucket/x", None),
        ("tls ca gs://bucket/ca", None),
        ("man nas:/pages", None),
        ("serve --set node.data_dir=s3://bucket/x", None),
        ("serve", Some("HOLDFAST_CONFIG")),
    ] {
        let mut command = Command::new(env!("CARGO_BIN_EXE_holdfast"));
        command.env_clear().envs(variable.map(|name| (name, "s3://bucket/node.toml")));
        let output = command.args(line.split(' ')).current_dir(dir.path()).output().expect("runs");
        let message = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(2), "{line}: {message}");
        assert!(message.contains("only local files"), "{line}: {message}");
    }
    assert_eq!(std::fs::read_dir(dir.path()).expect("a directory").count(), 0);
}
