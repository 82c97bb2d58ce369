//! The folder that holds a cluster's secrets: its CA, a subfolder for each node, and access files. An access file has
//! everything that a client needs to connect: addresses, certificates and an API key.
//!
//! Each file is written atomically. After an interrupted run, the next run writes the missing files.
//!
//! ```text
//! ca.pem, ca.key     the certificate authority (CA)
//! operator.access    one access file for each API key
//! node-1/            ca.pem, node.pem, node.key, keys.toml and gift.key
//! ```

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::Write;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use rustls::pki_types::UnixTime;

use crate::{Access, ApiKey, Authority, Error, Pem, new_secret};

const CA_FILE: &str = "ca.pem";
const CA_KEY_FILE: &str = "ca.key";
const CERTIFICATE_FILE: &str = "node.pem";
const PRIVATE_KEY_FILE: &str = "node.key";
/// The file for `api.keys_file` in the folder of a node.
pub const API_KEYS_FILE: &str = "keys.toml";
/// The file for `gift.key_file` in the folder of a node: the cluster's secret that protects redemption codes and the
/// secret URLs of gift recipients.
pub const GIFT_KEY_FILE: &str = "gift.key";
/// The id and the role of the first API key.
pub const OPERATOR_KEY_ID: &str = "operator";
/// The TLS options of a node, each with the name of its file in the node's folder.
pub const TLS_OPTIONS_AND_FILES: [(&str, &str); 3] =
    [("tls.ca_file", CA_FILE), ("tls.certificate_file", CERTIFICATE_FILE), ("tls.private_key_file", PRIVATE_KEY_FILE)];

/// An open secrets folder. It holds a lock, so another process that opens the folder waits until this is dropped.
pub struct SecretsFolder {
    dir: PathBuf,
    authority: Authority,
    ca: Pem,
    written_files: Vec<PathBuf>,
    _lock: File,
}

impl SecretsFolder {
    /// Opens the folder, and creates it and its CA if needed. Certificate lifetimes count from `now`.
    pub fn open(dir: &Path, now: SystemTime) -> Result<SecretsFolder, Error> {
        create_dir(dir)?;
        let lock = File::open(dir).and_then(|file| file.lock().map(|()| file)).map_err(file_error(dir))?;
        let ca = dir.join(CA_FILE);
        let key = dir.join(CA_KEY_FILE);
        let mut written_files = Vec::new();
        if !key.exists() {
            if ca.exists() || dir.join(format!("{OPERATOR_KEY_ID}.access")).exists() {
                return Err(Error::new(key.display(), "is missing; put it back to issue certificates"));
            }
            write_atomically(&key, &Authority::generate(now)?.ca_certificate_and_key()?.private_key)?;
            written_files.push(key.clone());
        }
        let authority = Authority::from_private_key(&read_pem(&key)?, now)?;
        if !ca.exists() {
            write_atomically(&ca, &authority.ca_certificate_and_key()?.certificate)?;
            written_files.push(ca.clone());
        }
        let ca = read_pem(&ca)?;
        // Detect a key that belongs to another CA before any working certificate is replaced: issue a throwaway
        // certificate for node 1, and verify it.
        let now = UnixTime::since_unix_epoch(now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default());
        Pem::new(key.display().to_string(), &authority.issue_node_certificate(1, &[])?.certificate)
            .verify_node_certificate(1, &ca, now)?;
        Ok(SecretsFolder { dir: dir.into(), authority, ca, written_files, _lock: lock })
    }

    /// Returns the trusted CAs.
    pub fn ca(&self) -> &Pem {
        &self.ca
    }

    /// Returns the files that were written since the folder was opened.
    pub fn written_files(&self) -> &[PathBuf] {
        &self.written_files
    }

    /// Returns the path of a node's folder.
    pub fn node_dir(&self, node: u64) -> PathBuf {
        self.dir.join(format!("node-{node}"))
    }

    /// Returns the path of a key's access file.
    pub fn access_file_path(&self, id: &str) -> PathBuf {
        self.dir.join(format!("{id}.access"))
    }

    /// Writes a file that only its owner can read, unless it already has this content.
    pub fn write_if_changed(&mut self, path: PathBuf, text: &str) -> Result<(), Error> {
        if !fs::read(&path).is_ok_and(|existing| existing == text.as_bytes()) {
            write_atomically(&path, text)?;
            self.written_files.push(path);
        }
        Ok(())
    }

    /// Writes the CA certificate, and a certificate and key for `hosts`, to a node's folder. Existing files are kept
    /// unless `renew` is set.
    pub fn write_node_certificate(&mut self, node: u64, hosts: &[String], renew: bool) -> Result<(), Error> {
        create_dir(&self.node_dir(node))?;
        let [ca, certificate, key] =
            [CA_FILE, CERTIFICATE_FILE, PRIVATE_KEY_FILE].map(|name| self.node_dir(node).join(name));
        if renew || !ca.exists() {
            self.write_if_changed(ca, self.ca.clone().text())?;
        }
        if renew || !certificate.exists() || !key.exists() {
            let pair = self.authority.issue_node_certificate(node, hosts)?;
            // Remove the old certificate first. A run that is killed here then leaves an incomplete pair, which the
            // next run replaces.
            if certificate.exists() {
                fs::remove_file(&certificate).map_err(file_error(&certificate))?;
            }
            self.write_if_changed(key, &pair.private_key)?;
            self.write_if_changed(certificate, &pair.certificate)?;
        }
        Ok(())
    }

    /// Copies the gift key to the nodes that lack it. Generates it if no node has it.
    pub fn ensure_nodes_have_gift_key(&mut self, nodes: &[u64]) -> Result<(), Error> {
        self.distribute_file(nodes, GIFT_KEY_FILE, |_| Ok(new_secret() + "\n"))
    }

    /// Copies the API keys file to the nodes that lack it. If no node has it, creates it with an operator key and a
    /// secret by which the nodes recognize each other's calls, and writes the operator's access file.
    pub fn ensure_nodes_have_api_keys(&mut self, nodes: &[u64], addresses: &[String]) -> Result<(), Error> {
        self.distribute_file(nodes, API_KEYS_FILE, |folder| {
            // The key's id is also the name of its role.
            let key = ApiKey::new(OPERATOR_KEY_ID, OPERATOR_KEY_ID);
            folder.write_access_file(OPERATOR_KEY_ID, Some(key.bearer_token()), addresses)?;
            Ok(format!("node_secrets = [\"{}\"]\n\n{}\n", new_secret(), key.keys_file_entry()))
        })
    }

    /// Adds a key to the keys file of every node, and writes its access file.
    ///
    /// The call is idempotent: it completes an interrupted call, and changes nothing after a completed one. If another
    /// key has the same id, nothing is written.
    pub fn add_api_key(&mut self, nodes: &[u64], key: &ApiKey, addresses: &[String]) -> Result<(), Error> {
        let mut files = Vec::new();
        for path in nodes.iter().map(|node| self.node_dir(*node).join(API_KEYS_FILE)) {
            let text = input::file::read_text(&path).map_err(file_error(&path))?;
            files.push((find_key_entry(&key.id, &text, &path)?, path, text));
        }
        // Nodes store only the secret's hash. So that an interrupted call can resume with the same secret, a draft of
        // the access file is written first, and is renamed when all nodes have the key's entry.
        let access_path = self.access_file_path(&key.id);
        let draft_path = self.dir.join(format!("{}.access.part", key.id));
        let is_finished = !draft_path.exists() && files.iter().all(|(entry, ..)| entry.is_some());
        let was_started = files.iter().any(|(entry, ..)| entry.is_some());
        let earlier_access =
            Access::read(if is_finished { &access_path } else { &draft_path }).ok().filter(|_| was_started);
        let secret =
            earlier_access.as_ref().and_then(|access| access.api_key()?.split_once('.')).map(|(_, secret)| secret);
        let key = ApiKey { secret: secret.unwrap_or(&key.secret).to_owned(), ..key.clone() };

        let wanted_entry = find_key_entry(&key.id, &key.keys_file_entry(), &access_path)?;
        if let Some((_, path, _)) = files.iter().find(|(entry, ..)| entry.is_some() && *entry != wanted_entry) {
            let reason = format!("has a key {:?} already; choose another id, or remove that row first", key.id);
            return Err(Error::new(path.display(), reason));
        }
        if is_finished {
            return Ok(());
        }
        let mut changed_files = Vec::new();
        for (_, path, text) in files.into_iter().filter(|(entry, ..)| entry.is_none()) {
            let text = format!("{}\n\n{}\n", text.trim_end(), key.keys_file_entry());
            // Fails if the file lists its keys in an inline array, to which an entry cannot be appended.
            find_key_entry(&key.id, &text, &path)?;
            changed_files.push((path, text));
        }
        write_atomically(&draft_path, &self.generate_access_text(&key.id, Some(key.bearer_token()), addresses)?)?;
        changed_files.into_iter().try_for_each(|(path, text)| self.write_if_changed(path, &text))?;
        fs::rename(&draft_path, &access_path).map_err(file_error(&access_path))?;
        self.written_files.push(access_path);
        Ok(())
    }

    /// Rewrites every access file with the current CAs, these addresses and a new client certificate. API keys are
    /// kept.
    pub fn renew_access_files(&mut self, addresses: &[String]) -> Result<(), Error> {
        let entries = fs::read_dir(&self.dir).and_then(Iterator::collect::<Result<Vec<_>, _>>);
        for entry in entries.map_err(file_error(&self.dir))? {
            if let Some(id) = entry.file_name().to_string_lossy().strip_suffix(".access") {
                self.write_access_file(id, Access::read(entry.path())?.api_key, addresses)?;
            }
        }
        Ok(())
    }

    /// Copies the file `name` to the nodes that lack it. If no node has it, `create` supplies its text.
    fn distribute_file(
        &mut self,
        nodes: &[u64],
        name: &str,
        create: impl FnOnce(&mut Self) -> Result<String, Error>,
    ) -> Result<(), Error> {
        let (present, missing): (Vec<_>, Vec<_>) =
            nodes.iter().map(|node| self.node_dir(*node).join(name)).partition(|path| path.exists());
        let text = match present.first() {
            Some(path) => input::file::read_text(path).map_err(file_error(path))?,
            None => create(self)?,
        };
        missing.into_iter().try_for_each(|path| self.write_if_changed(path, &text))
    }

    fn write_access_file(&mut self, id: &str, api_key: Option<String>, addresses: &[String]) -> Result<(), Error> {
        let text = self.generate_access_text(id, api_key, addresses)?;
        self.write_if_changed(self.access_file_path(id), &text)
    }

    fn generate_access_text(&self, id: &str, api_key: Option<String>, addresses: &[String]) -> Result<String, Error> {
        let path = self.access_file_path(id);
        let pair = self.authority.issue_client_certificate(id)?;
        let access = Access {
            // The path only labels errors, and is not serialized.
            file: String::new(),
            addresses: addresses.to_vec(),
            api_key,
            ca: Some(self.ca.text().into()),
            certificate: Some(pair.certificate),
            private_key: Some(pair.private_key),
        };
        let text = toml::to_string(&access).map_err(|error| Error::new(path.display(), error))?;
        Ok(format!("# Access to a Bosingak cluster, for --access or BOSINGAK_ACCESS. Keep it secret.\n{text}"))
    }
}

/// Returns the entry of a key in the text of a keys file.
fn find_key_entry(id: &str, text: &str, path: &Path) -> Result<Option<toml::Value>, Error> {
    let table: toml::Table = input::file::parse_tolerating_unicode_spaces(text, |text| toml::from_str(text))
        .map_err(|error| Error::new(path.display(), error.message()))?;
    let mut entries = table.get("keys").and_then(toml::Value::as_array).into_iter().flatten();
    Ok(entries.find(|entry| entry.get("id").and_then(toml::Value::as_str) == Some(id)).cloned())
}

fn read_pem(path: &Path) -> Result<Pem, Error> {
    Pem::read(path.display().to_string(), path)
}

fn create_dir(dir: &Path) -> Result<(), Error> {
    DirBuilder::new().recursive(true).mode(0o700).create(dir).map_err(file_error(dir))
}

fn write_atomically(path: &Path, text: &str) -> Result<(), Error> {
    let temporary_path = path.with_file_name(".part");
    let file = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&temporary_path);
    file.and_then(|mut file| file.write_all(text.as_bytes()).and_then(|()| file.sync_all()))
        .and_then(|()| fs::rename(&temporary_path, path))
        .map_err(file_error(path))
}

fn file_error(path: &Path) -> impl Fn(std::io::Error) -> Error {
    move |error| Error::new(path.display(), error)
}
