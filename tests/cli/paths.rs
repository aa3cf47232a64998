//! No command takes a URL for a local path.

use std::process::Command;

/// A command would exit 0, with its files in a local folder named `s3:`.
#[test]
fn url_in_place_of_a_path_is_refused_and_nothing_is_written() {
    let dir = tempfile::tempdir().expect("a directory");
    for (line, variable) in [
        ("sales export --to s3://bucket/x", None),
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

/// `backup --to remote:bucket/x` did the same.
#[test]
fn name_before_a_colon_is_remote_unless_it_is_a_time_or_exists() {
    let dir = tempfile::tempdir().expect("a directory");
    for name in ["old:copy", "s3:"] {
        std::fs::create_dir(dir.path().join(name)).expect("a directory");
    }
    let remote = "remote:bucket/x nas.example:backups remote: :s3:bucket nas01:2026/x nas1:01 \
        ann@nas:2026 192.0.2.15:22/x [2001:10::1]:x nas:2026-12-27T10:00 s3://bucket/x";
    let local = "./remote:bucket/x a/b:c old:copy old:copy/new 2026-12-27T10:00:00+01:00/x \
        stock@10:30 at-9:05";
    for (paths, code) in [(remote, 2), (local, 0)] {
        for path in paths.split(' ') {
            let mut command = Command::new(env!("CARGO_BIN_EXE_holdfast"));
            let output =
                command.args(["tls", "ca", path]).current_dir(&dir).output().expect("runs");
            let message = String::from_utf8_lossy(&output.stderr);
            assert_eq!(output.status.code(), Some(code), "{path}: {message}");
            assert_eq!(message.contains("write ./ before it"), code == 2, "{path}: {message}");
            assert_eq!(dir.path().join(path).exists(), code == 0, "{path}");
        }
    }
}
