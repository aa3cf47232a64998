//! Reads the system calls of a command from `strace`, as far as they decide what a power cut keeps.

use std::path::{Path, PathBuf};

/// The calls that are traced. Some machines lack those with `?`.
const CALLS: &str = "?open,openat,?creat,?mkdir,mkdirat,?rename,?renameat,renameat2,?link,linkat,\
    ?unlink,unlinkat,?rmdir,write,writev,pwrite64,pwritev,ftruncate,fallocate,copy_file_range,\
    sendfile,sendto,sendmsg,fsync,fdatasync";

/// One successful call. All paths are absolute.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum FileCall {
    /// Creates a file or directory, unless it exists.
    Create(PathBuf),
    /// Changes a file's content or length.
    Write(PathBuf),
    /// Syncs a file's content, or a directory's names.
    Sync(PathBuf),
    Rename {
        from: PathBuf,
        to: PathBuf,
    },
    Link {
        from: PathBuf,
        to: PathBuf,
    },
    Remove(PathBuf),
    /// Writes to the pipe of stdout or to a node, whose reader may act on it.
    Report,
}

/// Returns the arguments with which `strace` writes the calls of a program to `output`.
pub(super) fn arguments(output: &Path) -> Vec<String> {
    let line = format!("-f --seccomp-bpf -qq -z -y -s 0 -e signal=none -e trace={CALLS} -o");
    line.split(' ').map(str::to_owned).chain([output.display().to_string()]).collect()
}

/// Parses the output of `strace` for a program that ran in `cwd`.
pub(super) fn parse(text: &str, cwd: &Path) -> Vec<FileCall> {
    text.lines().flat_map(|line| parse_line(line, cwd)).collect()
}

fn parse_line(line: &str, cwd: &Path) -> Vec<FileCall> {
    let call = line.trim_start_matches(|it: char| it.is_ascii_digit()).trim_start();
    let Some((name, rest)) = call.split_once('(') else { return Vec::new() };
    // A descriptor is written as `3</its/path>`.
    let open: Vec<&str> = rest.split(['<', '>']).skip(1).step_by(2).collect();
    let quoted = rest.split('"').skip(1).step_by(2).enumerate();
    let path = |(at, it): (usize, &str)| {
        open.get(at).filter(|_| name.contains("at")).map_or(cwd, Path::new).join(it)
    };
    let paths: Vec<PathBuf> = quoted.map(path).map(|it| it.components().collect()).collect();
    let file = |at: usize| PathBuf::from(open[at]);
    let (from, to) = (|| paths[0].clone(), || paths[1].clone());
    match name {
        "open" | "openat" | "creat" => {
            let (opened, has) =
                (file(open.len() - 1), |flag| name == "creat" || rest.contains(flag));
            let create = has("O_CREAT").then(|| FileCall::Create(opened.clone()));
            create.into_iter().chain(has("O_TRUNC").then_some(FileCall::Write(opened))).collect()
        }
        "mkdir" | "mkdirat" => vec![FileCall::Create(from())],
        "rename" | "renameat" | "renameat2" => vec![FileCall::Rename { from: from(), to: to() }],
        "link" | "linkat" => vec![FileCall::Link { from: from(), to: to() }],
        "unlink" | "unlinkat" | "rmdir" => vec![FileCall::Remove(from())],
        "fsync" | "fdatasync" => vec![FileCall::Sync(file(0))],
        "copy_file_range" => vec![FileCall::Write(file(1))],
        _ if rest.starts_with("1<pipe:") || open[0].starts_with("socket:") => {
            vec![FileCall::Report]
        }
        _ => vec![FileCall::Write(file(0))],
    }
}
