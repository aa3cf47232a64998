//! Files that are written, damaged, deleted and replayed.
