//! The descriptions of the backup routes.

use serde_json::json;
use utoipa::openapi::Required;

use super::parameter::{one_of, query, text};
use super::route_doc::RouteDoc;
use crate::api::ProblemKind as K;
use crate::server::http::admin::backup::{BACKUP_GAP, BACKUP_TYPE, BackupAge, StoredBackup};

pub(crate) fn read_backup() -> RouteDoc {
    let after = "Each shard's last index in the reader's files, separated by commas. The stream \
                 then has only the log after those indexes.";
    let cluster_id = "The cluster of the reader's files. Any other cluster refuses.";
    let current = "Refuses unless this node reaches the leader of every shard.";
    let frames = "Checksummed frames. Without `after` and `follow` they are a base file. A stream \
                  that fails later still has this status, so run `holdfast backup verify`.";
    RouteDoc::new("backup", "Streams a backup of the whole cluster; `holdfast backup` reads it")
        .with(query("after", text(), after))
        .with(query("cluster_id", text(), cluster_id))
        .with(query("follow", one_of(&["true", "false"]), "Goes on with the log, without an end."))
        .with(query("current", one_of(&["true", "false"]), current))
        .returns_bytes(BACKUP_TYPE, frames)
        .or(&[BACKUP_GAP])
        .or(&[K::Overloaded, K::NotServing])
}

pub(crate) fn note_backup() -> RouteDoc {
    let example =
        json!({"cluster_id": "5f0c9e41b7a2d8365f0c9e41b7a2d836", "from": "2026-12-23T02:00:00Z"});
    RouteDoc::new("backup", "Tells this node that a backup is stored, for its metric")
        .body::<StoredBackup>(Required::True)
        .example(example)
        .returns::<BackupAge>(200, "Noted. An earlier time than the known one changes nothing.")
        .or(&[BACKUP_GAP])
        .or(&[K::BodyTimeout, K::TooLarge, K::NotServing])
}
