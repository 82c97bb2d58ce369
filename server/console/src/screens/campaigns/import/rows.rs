//! The rows of an uploaded file, and their state.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use node::error::Error;
use proto::v1::ScheduleRequest;
use tables::import::entry::{RowOutcome, RowReportEntry};
use tables::import::triggers::TriggerImport;
use tables::import::{ImportSettings, ImportTable};
use tables::message::LocalizedMessage;

use crate::cache;
use crate::import_thread::ImportThread;

/// A parsed file. Its requests are built only when needed, because all payloads together may be far larger than the
/// file.
pub struct ImportFile {
    pub table: ImportTable,
    pub settings: ImportSettings,
    campaign: String,
    allow_past_due_times: bool,
}

/// The rows of a file, with the results and warnings of their check.
pub struct ImportRows {
    pub file: Arc<ImportFile>,
    /// One entry for each row, with its outcome so far.
    pub entries: Vec<RowReportEntry>,
    pub warnings: Vec<LocalizedMessage>,
    /// The rows that can be scheduled again, because their trigger was cancelled before any executor received it. Maps
    /// the row's index to that trigger's generation.
    pub restartable_cancelled_rows: BTreeMap<usize, u64>,
    /// The number of rows that exist already as dead letters.
    pub dead_letter_count: u64,
    /// The campaign and the topic of the first scheduled trigger that must be cancelled before its row can replace it.
    pub conflicting_campaign_and_topic: Option<(String, String)>,
    /// The topics of the rows that passed the check.
    pub topics: BTreeSet<String>,
    /// The start of the payload of the first row that passed the check.
    pub first_payload_preview: Option<String>,
}

impl ImportFile {
    pub fn request_builder(&self) -> TriggerImport {
        let labels = BTreeMap::from([("campaign".to_owned(), self.campaign.clone())]);
        TriggerImport { labels, allow_past: self.allow_past_due_times }
    }

    /// Builds the requests of the rows with these indexes.
    pub async fn build_requests(
        self: &Arc<Self>,
        entries: &[RowReportEntry],
        indexes: &[usize],
        import_thread: &mut ImportThread,
    ) -> Result<Vec<ScheduleRequest>, Error> {
        let entries = Vec::from_iter(indexes.iter().map(|index| (*index, entries[*index].clone())));
        let source = self.clone();
        let build = move || {
            let mut builder = source.request_builder();
            entries
                .iter()
                .map(|(index, entry)| source.table.build_request(&mut builder, &source.settings, *index, entry))
                .collect()
        };
        import_thread.run(build).await
    }
}

impl ImportRows {
    pub fn parse_and_check(
        file: &[u8],
        settings: ImportSettings,
        campaign: String,
        allow_past: bool,
    ) -> Result<ImportRows, LocalizedMessage> {
        let source = Arc::new(ImportFile {
            table: ImportTable::read(file, &settings)?,
            settings,
            campaign,
            allow_past_due_times: allow_past,
        });
        Ok(ImportRows {
            entries: source.table.check_rows(&mut source.request_builder(), &source.settings)?,
            warnings: source.table.warnings::<TriggerImport>(),
            file: source,
            restartable_cancelled_rows: BTreeMap::new(),
            dead_letter_count: 0,
            conflicting_campaign_and_topic: None,
            topics: BTreeSet::new(),
            first_payload_preview: None,
        })
    }

    pub fn count_with_outcome(&self, outcome: RowOutcome) -> usize {
        self.entries.iter().filter(|entry| entry.outcome == outcome).count()
    }

    /// Returns a fingerprint of the cancelled triggers. It changes if one is scheduled and cancelled again.
    pub fn restarts_fingerprint(&self) -> String {
        let numbers =
            self.restartable_cancelled_rows.iter().flat_map(|(index, generation)| [*index as u64, *generation]);
        hex::encode(cache::hash_parts([&Vec::from_iter(numbers.flat_map(u64::to_be_bytes))[..]]))
    }
}
