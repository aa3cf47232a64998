//! Findings: signs that valid input would put the wrong stock on sale.
//!
//! A finding stops its command before any write. It is a guess, so `--accept` can turn each kind
//! into a note.

use clap::{Args, ValueEnum};

use crate::CliError;

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum FindingKind {
    /// Units go on sale although a status hides their product.
    OffSale,
    /// A product counts beside its variants.
    Parents,
    /// A quantity looks like a barcode.
    Barcodes,
    /// A column that is not read seems to change the names, quantities or regions.
    Columns,
    /// A row's other figures contradict its quantity, or its item.
    Figures,
    /// A total seems to be from before an adjustment.
    OldTotals,
    /// A new item or section seems to exist under another name.
    Twins,
}

#[derive(Debug, Clone, Default, Args)]
pub(crate) struct AcceptedFindings {
    /// Go on despite these findings, separated by commas. A refusal names its kind.
    #[arg(
        long,
        value_enum,
        value_name = "KIND",
        value_delimiter = ',',
        hide_possible_values = true
    )]
    accept: Vec<FindingKind>,
}

impl AcceptedFindings {
    /// Returns the reason to stop for a note, unless it is no finding or is accepted.
    pub(crate) fn objection(&self, note: &Note) -> Option<String> {
        let kind = note.kind.filter(|kind| !self.accept.contains(kind))?.to_possible_value()?;
        Some(format!("{}. To go on as it is, add --accept {}", note.text, kind.get_name()))
    }

    /// Refuses a command that has this finding, unless it is accepted.
    pub(crate) fn require(&self, finding: Option<Note>) -> Result<(), CliError> {
        let objection = finding.and_then(|note| self.objection(&note));
        objection.map(CliError::Usage).map_or(Ok(()), Err)
    }
}

/// A remark on the input, which may be a finding.
#[derive(Debug, Clone)]
pub(crate) struct Note {
    pub(crate) kind: Option<FindingKind>,
    /// One or more sentences, without the final full stop.
    pub(crate) text: String,
}

impl From<String> for Note {
    fn from(text: String) -> Note {
        Note { kind: None, text }
    }
}

impl FindingKind {
    pub(crate) fn note(self, text: String) -> Note {
        Note { kind: Some(self), text }
    }
}

/// The notes on a file, in the order of their printing.
#[derive(Debug, Default)]
pub(crate) struct Notes(pub(crate) Vec<Note>);

impl Notes {
    pub(crate) fn push(&mut self, note: impl Into<Note>) {
        self.0.push(note.into());
    }

    pub(crate) fn extend(&mut self, notes: impl IntoIterator<Item = impl Into<Note>>) {
        self.0.extend(notes.into_iter().map(Into::into));
    }
}
