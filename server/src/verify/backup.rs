//! Verifies a backup: its manifest, the hash of every file, the rows, and the account totals.

use std::fs;
use std::io::{self, BufRead, BufReader};
use std::path::Path;

use node::replica::machine::Rows;
use raft::verify::{Damage, Finding, Partition};
use scheduler::upgrade::build_level;
use sha2::{Digest, Sha256};

use super::{Error, Report};
use crate::backup::manifest::{self, Accounts, Manifest, NAME};

/// Returns whether this directory contains a backup, complete or not.
pub(super) fn is_in(dir: &Path) -> bool {
    !dir.join("NODE").exists() && (dir.join(NAME).exists() || dir.join(raft::backup::PARTITIONS).exists())
}

pub(super) fn verify(dir: &Path) -> Result<Report, Error> {
    let unreadable = |path: &str, source| raft::verify::Error::Io { dir: dir.join(path), source };
    let bytes = match fs::read(dir.join(NAME)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Err(Error::Unfinished(dir.to_owned())),
        read => read.map_err(|error| unreadable(NAME, error))?,
    };
    let mut report = Report { dir: dir.to_owned(), is_backup: true, ..Report::default() };
    let manifest = match Manifest::parse(&bytes) {
        Ok(manifest) => manifest,
        Err(reason) => return Ok(Report { findings: vec![damage(NAME, reason)], ..report }),
    };
    if manifest.feature_level > build_level() {
        return Err(Error::Newer { dir: dir.to_owned(), level: manifest.feature_level });
    }
    for file in &manifest.files {
        match sha256(&dir.join(&file.path)) {
            Ok(found) if found == file.sha256 => {}
            Ok(_) => report.findings.push(damage(&file.path, format!("its SHA-256 is not the one in {NAME}"))),
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                return Err(unreadable(&file.path, error).into());
            }
            Err(error) => report.findings.push(damage(&file.path, error)),
        }
        if file.path.ends_with(".sst") {
            report.files.tables += 1;
            report.files.table_bytes += file.bytes;
        }
    }
    if report.is_fine() {
        rows(&manifest, &mut report);
    }
    Ok(Report { manifest: Some(manifest), ..report })
}

fn rows(manifest: &Manifest, report: &mut Report) {
    let mut accounts = Accounts::default();
    for (number, partition) in (0..).zip(&manifest.partitions) {
        let path = manifest::folder(number);
        let mut check = || -> anyhow::Result<()> {
            let store = raft::backup::open_checked(&report.dir.join(&path))?;
            report.partitions.push(super::rows(&Partition {
                number,
                path: &path,
                store: &store,
                applied: partition.index,
            }));
            Ok(accounts.add(&Rows(&store), manifest.time_ms)?)
        };
        if let Err(error) = check() {
            report.findings.push(damage(path, error));
        }
    }
    if report.is_fine() && accounts != manifest.accounts {
        report.findings.push(damage(NAME, "its account totals do not match the rows"));
    }
}

fn damage(path: impl AsRef<Path>, what: impl ToString) -> Finding {
    Finding { path: path.as_ref().to_owned(), offset: None, what: what.to_string(), damage: Some(Damage::Backup) }
}

fn sha256(path: &Path) -> io::Result<String> {
    let (mut file, mut hash) = (BufReader::with_capacity(1 << 20, fs::File::open(path)?), Sha256::new());
    while !file.fill_buf()?.is_empty() {
        hash.update(file.buffer());
        file.consume(file.buffer().len());
    }
    Ok(hex::encode(hash.finalize()))
}
