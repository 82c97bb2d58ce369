//! Verifies a backup: its manifest, the hash of every file, the rows, and the totals of the payment ledger's accounts.

use std::fs;
use std::io::{self, BufRead, BufReader};
use std::path::Path;

use node::replica::machine::StoreReadAdapter;
use raft::verify::{DamageKind, Finding, PartitionRows};
use scheduler::upgrade::max_supported_level;
use sha2::{Digest, Sha256};

use super::{Error, Report};
use crate::backup::manifest::{self, AccountTotals, MANIFEST_FILE, Manifest};

/// Returns whether this directory contains a backup, complete or not. Only a data directory has the file `NODE`.
pub(super) fn is_backup(dir: &Path) -> bool {
    !dir.join("NODE").exists()
        && (dir.join(MANIFEST_FILE).exists() || dir.join(raft::backup::BACKUP_PARTITIONS_DIR).exists())
}

pub(super) fn verify(dir: &Path) -> Result<Report, Error> {
    let unreadable = |path: &str, source| raft::verify::Error::Io { dir: dir.join(path), source };
    let bytes = match fs::read(dir.join(MANIFEST_FILE)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Err(Error::UnfinishedBackup(dir.to_owned())),
        read => read.map_err(|error| unreadable(MANIFEST_FILE, error))?,
    };
    let mut report = Report { dir: dir.to_owned(), is_backup: true, ..Report::default() };
    let manifest = match Manifest::parse(&bytes) {
        Ok(manifest) => manifest,
        Err(reason) => return Ok(Report { file_findings: vec![damage_finding(MANIFEST_FILE, reason)], ..report }),
    };
    if manifest.feature_level > max_supported_level() {
        return Err(Error::WrittenByNewerBuild { dir: dir.to_owned(), level: manifest.feature_level });
    }
    for file in &manifest.files {
        match sha256(&dir.join(&file.path)) {
            Ok(hash) if hash == file.sha256 => {}
            Ok(_) => report
                .file_findings
                .push(damage_finding(&file.path, format!("its SHA-256 is not the one in {MANIFEST_FILE}"))),
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                return Err(unreadable(&file.path, error).into());
            }
            Err(error) => report.file_findings.push(damage_finding(&file.path, error)),
        }
        if file.path.ends_with(".sst") {
            report.file_summary.table_files += 1;
            report.file_summary.table_bytes += file.bytes;
        }
    }
    if report.is_intact_and_consistent() {
        check_rows_and_accounts(&manifest, &mut report);
    }
    Ok(Report { manifest: Some(manifest), ..report })
}

fn check_rows_and_accounts(manifest: &Manifest, report: &mut Report) {
    let mut accounts = AccountTotals::default();
    for (number, last_entry) in (0..).zip(&manifest.partitions) {
        let path = manifest::partition_folder(number);
        let mut check = || -> anyhow::Result<()> {
            let store = raft::backup::verify_and_open(&report.dir.join(&path))?;
            report.partitions.push(super::check_partition(&PartitionRows {
                number,
                path: &path,
                store: &store,
                applied_index: last_entry.index,
            }));
            Ok(accounts.add_partition_ledger(&StoreReadAdapter(&store), manifest.time_ms)?)
        };
        if let Err(error) = check() {
            report.file_findings.push(damage_finding(path, error));
        }
    }
    if report.is_intact_and_consistent() && accounts != manifest.accounts {
        report.file_findings.push(damage_finding(MANIFEST_FILE, "its account totals do not match the rows"));
    }
}

fn damage_finding(path: impl AsRef<Path>, description: impl ToString) -> Finding {
    Finding {
        path: path.as_ref().to_owned(),
        offset: None,
        description: description.to_string(),
        damage_kind: Some(DamageKind::Backup),
    }
}

fn sha256(path: &Path) -> io::Result<String> {
    let mut file = BufReader::with_capacity(1 << 20, fs::File::open(path)?);
    let mut hash = Sha256::new();
    while !file.fill_buf()?.is_empty() {
        hash.update(file.buffer());
        file.consume(file.buffer().len());
    }
    Ok(hex::encode(hash.finalize()))
}
