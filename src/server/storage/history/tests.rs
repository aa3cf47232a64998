//! Tests of the files, the filter and both indexes.
