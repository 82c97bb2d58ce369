//! API keys, which authenticate the callers of the client port. Without a keys file, every caller has full access.
//!
//! ```toml
//! # Nodes authenticate forwarded calls with these: 32 to 128 characters, the same list on all nodes.
//! # A node sends the first and accepts all, so that a secret can be rotated while the cluster runs.
//! node_secrets = ["…"]
//!
//! [[keys]]
//! id = "orders"          # appears in logs; 1 to 64 of a-z, 0-9, - and _
//! sha256 = "…"           # of the secret, 64 hexadecimal digits; `bosingak api-key new` prints it
//! # subject = "…"        # instead of sha256, for a person who signs in to the console through OpenID Connect
//! role = "service"       # operator, service, executor, application, shop, reader, marketer or support
//! namespaces = ["shop"]  # optional: the only ones it may use; executors and marketers may also list `topics`
//! shop = "jongno"        # optional, only with the role shop: the one shop for which it acts
//! deny = ["full-data"]   # optional: full-data, refunds-beyond-terms or reserved-topics, depending on the role
//! allow = []             # optional: those of these rights that the key has on purpose
//! ```
//!
//! A caller sends `authorization: Bearer ID.SECRET`. Secrets have 256 random bits, so a plain hash protects them. The
//! file must still be kept secret: a caller with one of its `node_secrets` is treated as a node, and may call every
//! method. The file is reloaded when it changes. An invalid file is ignored, with a warning.
//!
//! `denials` implements the fields `deny` and `allow`, and `scope` the fields `namespaces` and `topics`. `topic_scopes`
//! looks up the keys that are limited to topics. `sign_in` signs the console's session cookies.

mod credential;
mod denials;
mod rights;
pub mod roles;
mod scope;
mod shop;
mod sign_in;
mod topic_scopes;

use std::collections::{BTreeSet, HashMap};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use serde::Deserialize;
use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;
use tonic::metadata::MetadataValue;
use tonic::service::Interceptor;
use tonic::{Request, Status};

pub use credential::CONSOLE_ROLES;
use credential::Credential;
pub use denials::DeniableRight;
pub use rights::RightsByKeyId;
pub use roles::Role;
pub use scope::{KeyScope, namespace_or_default};
pub use shop::SHOP_CHARS_MAX;

use crate::error::Error;

/// The key id with which nodes call each other.
const NODE_KEY_ID: &str = "node";

/// The API keys of a node; cheap to clone.
#[derive(Clone, Default)]
pub struct ApiKeys(Option<Arc<WatchedKeyFile>>);

/// The text of a file, or the reason why it cannot be read.
type FileText = Result<String, String>;

struct WatchedKeyFile {
    path: PathBuf,
    /// The result of the last read; `None` forces a reload. A modification time would not do: a copy may keep it, and
    /// it does not change when a file becomes readable.
    last_read: Mutex<Option<FileText>>,
    is_rejected: AtomicBool,
    reloaded: Notify,
    current: RwLock<Arc<KeyFile>>,
}

impl std::fmt::Debug for ApiKeys {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(if self.0.is_some() { "Keys" } else { "NoKeys" })
    }
}

/// A validated keys file.
#[derive(Debug)]
struct KeyFile {
    node_secrets: Vec<String>,
    keys: HashMap<String, Arc<ApiKey>>,
    comparison_hash: Bytes,
}

impl KeyFile {
    /// Ends the streams of keys that had more rights in `old`. Other streams continue, including those between nodes.
    /// The forwarding stream checks its node secret itself (see `rpc::forwarded`).
    fn revoke_reduced_keys(&mut self, old: &KeyFile) {
        for (id, old) in &old.keys {
            match self.keys.get_mut(id) {
                Some(new) if new.keeps_all_rights_of(old) => {
                    Arc::make_mut(new).revoked = old.revoked.clone();
                }
                _ => old.revoked.cancel(),
            }
        }
    }
}

/// One entry of the keys file.
#[derive(Clone, Debug)]
pub struct ApiKey {
    pub id: &'static str,
    credential: Credential,
    pub role: Role,
    pub scope: KeyScope,
    /// The rights that the key is denied, sorted.
    pub denied_rights: Vec<DeniableRight>,
    /// The deniable rights that the key's entry asks for, sorted.
    allowed_rights: Vec<DeniableRight>,
    /// The shop that a key of the role `shop` is bound to, or empty.
    shop: String,
    /// Cancelled when a reload removes the key, changes its secret or role, narrows its scope or denies it a right.
    /// This ends its streams.
    pub revoked: CancellationToken,
}

impl ApiKey {
    fn keeps_all_rights_of(&self, old: &ApiKey) -> bool {
        (&self.credential, self.role) == (&old.credential, old.role)
            && self.scope.covers(&old.scope)
            && self.denied_rights.iter().all(|right| old.denied_rights.contains(right))
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RawKeyFile {
    node_secrets: Vec<String>,
    #[serde(default)]
    keys: Vec<RawKey>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RawKey {
    id: String,
    sha256: Option<String>,
    subject: Option<String>,
    role: Role,
    namespaces: Option<Vec<String>>,
    topics: Option<Vec<String>>,
    shop: Option<String>,
    #[serde(default)]
    deny: Vec<DeniableRight>,
    #[serde(default)]
    allow: Vec<DeniableRight>,
}

impl ApiKeys {
    /// Reads and validates the keys file, if there is one.
    pub fn open(path: Option<&Path>) -> anyhow::Result<ApiKeys> {
        let Some(path) = path else { return Ok(ApiKeys::default()) };
        let current = RwLock::new(Arc::new(parse_key_file(path, &read_text(path))?));
        let watched = WatchedKeyFile {
            path: path.to_path_buf(),
            current,
            last_read: Mutex::default(),
            is_rejected: AtomicBool::new(false),
            reloaded: Notify::new(),
        };
        Ok(ApiKeys(Some(Arc::new(watched))))
    }

    /// Returns whether the node has a keys file.
    pub fn has_keys_file(&self) -> bool {
        self.0.is_some()
    }

    /// Returns whether the key with this id is an operator's.
    pub fn is_operator(&self, key_id: &str) -> bool {
        let Some(watched) = &self.0 else { return false };
        watched.current.read().keys.get(key_id).is_some_and(|key| key.role == Role::Operator)
    }

    /// Returns the hash by which nodes compare the keys that they have loaded. It is empty without a keys file.
    pub(crate) fn comparison_hash(&self) -> Bytes {
        self.loaded_keys_file().map(|file| file.comparison_hash.clone()).unwrap_or_default()
    }

    /// Returns whether the file was unreadable or invalid at its last read.
    pub(crate) fn is_file_rejected(&self) -> bool {
        self.0.as_ref().is_some_and(|watched| watched.is_rejected.load(Ordering::Relaxed))
    }

    /// Loads the file now, and logs the result even if the file has not changed.
    pub fn reload(&self) {
        let Some(watched) = &self.0 else { return };
        *watched.last_read.lock() = None;
        self.reload_if_changed();
    }

    /// Loads the file if it has changed. If it is invalid, the previous keys stay in use.
    pub(crate) fn reload_if_changed(&self) {
        let Some(watched) = &self.0 else { return };
        // Without this lock, a slow read could replace a newer one.
        let mut last_read = watched.last_read.lock();
        let text = read_text(&watched.path);
        if last_read.as_ref() == Some(&text) {
            return;
        }
        let parsed = parse_key_file(&watched.path, last_read.insert(text));
        watched.is_rejected.store(parsed.is_err(), Ordering::Relaxed);
        match parsed {
            Ok(mut file) => {
                tracing::info!(keys = file.keys.len(), "api.keys_file was read");
                let mut current = watched.current.write();
                file.revoke_reduced_keys(&current);
                *current = Arc::new(file);
                watched.reloaded.notify_one();
            }
            Err(error) => tracing::error!(%error, "api.keys_file was rejected; the previous keys stay in use"),
        }
    }

    /// Identifies the caller by its `authorization` header, comparing secrets in constant time. Without a keys file,
    /// every caller is anonymous.
    pub fn identify_caller(&self, authorization: Option<&[u8]>) -> Result<CallerIdentity, Error> {
        let Some(file) = self.loaded_keys_file() else { return Ok(CallerIdentity::Anonymous) };
        let unauthenticated = |why| Error::Unauthenticated { why };
        let credentials = authorization.ok_or(unauthenticated("no authorization: expected `Bearer ID.SECRET`"))?;
        let credentials = std::str::from_utf8(credentials).ok().and_then(parse_bearer);
        let (id, secret) =
            credentials.ok_or(unauthenticated("malformed authorization: expected `Bearer ID.SECRET`"))?;
        if id == NODE_KEY_ID {
            let is_known = file.node_secrets.iter().fold(false, |is_known, node_secret| {
                is_known | bool::from(node_secret.as_bytes().ct_eq(secret.as_bytes()))
            });
            return if is_known { Ok(CallerIdentity::Node) } else { Err(unauthenticated("the key is not known")) };
        }
        let hash: [u8; 32] = Sha256::digest(secret.as_bytes()).into();
        match file.keys.get(id) {
            Some(key) if key.credential.matches_secret_hash(&hash) => Ok(CallerIdentity::Key(key.clone())),
            _ => Err(unauthenticated("the key is not known")),
        }
    }

    /// Returns the secret that this node sends to other nodes.
    fn node_secret(&self) -> Option<String> {
        self.loaded_keys_file()?.node_secrets.first().cloned()
    }
}

/// The authenticated caller.
pub enum CallerIdentity {
    /// The node has no keys file.
    Anonymous,
    Key(Arc<ApiKey>),
    /// Another node of the cluster.
    Node,
}

/// An interceptor that adds the node secret to every forwarded call.
#[derive(Clone, Debug)]
pub struct NodeCredential(pub ApiKeys);

impl Interceptor for NodeCredential {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(secret) = self.0.node_secret() {
            let mut value = MetadataValue::try_from(format!("Bearer {NODE_KEY_ID}.{secret}"))
                .map_err(|error| Error::Internal(format!("the node secret is not a valid header value: {error}")))?;
            value.set_sensitive(true);
            request.metadata_mut().insert("authorization", value);
        }
        Ok(request)
    }
}

/// Splits `Bearer ID.SECRET` into id and secret. The scheme is case-insensitive (RFC 9110, section 11.1).
fn parse_bearer(text: &str) -> Option<(&str, &str)> {
    let (scheme, credentials) = text.split_once(' ')?;
    if !scheme.eq_ignore_ascii_case("bearer") {
        return None;
    }
    credentials.trim_start().split_once('.')
}

fn read_text(path: &Path) -> FileText {
    input::file::read_text(path).map_err(|error| error.to_string())
}

fn parse_key_file(path: &Path, text: &FileText) -> anyhow::Result<KeyFile> {
    let file_error = |what: String| anyhow::anyhow!("api.keys_file = {}: {what}", path.display());
    let text = text.as_ref().map_err(|error| file_error(error.clone()))?;
    // Use only the error's message. Its full text quotes the invalid line, which may contain a secret.
    let parse = |text: &str| {
        toml::from_str::<RawKeyFile>(text).map_err(|error| {
            let before = error.span().and_then(|span| text.get(..span.start)).unwrap_or_default();
            format!("line {}: {}", before.split('\n').count(), error.message())
        })
    };
    let raw = input::file::parse_tolerating_unicode_spaces(text, parse).map_err(file_error)?;
    validate_key_file(raw, hash_key_file(text).unwrap_or_default()).map_err(file_error)
}

/// Hashes a keys file, ignoring comments, layout, encoding and the order of rows. Nodes of different releases compare
/// the result.
fn hash_key_file(text: &str) -> Option<Bytes> {
    let mut file: serde_json::Value =
        input::file::parse_tolerating_unicode_spaces(text, |text| toml::from_str(text)).ok()?;
    file.sort_all_objects();
    if let Some(rows) = file.get_mut("keys").and_then(serde_json::Value::as_array_mut) {
        rows.sort_by_cached_key(ToString::to_string);
    }
    Some(Bytes::copy_from_slice(&Sha256::digest(file.to_string())))
}

fn validate_key_file(raw: RawKeyFile, comparison_hash: Bytes) -> Result<KeyFile, String> {
    let is_valid_secret =
        |secret: &String| (32..=128).contains(&secret.len()) && secret.bytes().all(|byte| byte.is_ascii_graphic());
    if raw.node_secrets.is_empty() || !raw.node_secrets.iter().all(is_valid_secret) {
        return Err("node_secrets: expected at least one, each of 32 to 128 printable ASCII characters".into());
    }
    let mut keys = HashMap::new();
    let mut subjects = BTreeSet::new();
    for (number, key) in raw.keys.into_iter().enumerate() {
        let RawKey { id, sha256, subject, role, namespaces, topics, shop, deny, allow } = key;
        let is_id_byte = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-' || byte == b'_';
        if id.is_empty() || id.len() > 64 || !id.bytes().all(is_id_byte) || id == NODE_KEY_ID {
            return Err(format!("keys[{number}].id: expected 1 to 64 of a-z, 0-9, - and _, and not {NODE_KEY_ID:?}"));
        }
        if subject.clone().is_some_and(|subject| !subjects.insert(subject)) {
            return Err(format!("keys[{number}].subject: another key already has this subject"));
        }
        let credential = Credential::new(role, sha256, subject).map_err(|error| format!("keys[{number}].{error}"))?;
        if role == Role::Node {
            return Err(format!("keys[{number}].role: a key cannot have the role node; nodes use node_secrets"));
        }
        let scope = KeyScope::new(role, namespaces, topics).map_err(|error| format!("keys[{number}].{error}"))?;
        let shop = shop::validate_bound_shop(role, shop).map_err(|error| format!("keys[{number}].{error}"))?;
        let denied_rights =
            denials::validate_rights("deny", role, deny).map_err(|error| format!("keys[{number}].{error}"))?;
        let allowed_rights =
            denials::validate_rights("allow", role, allow).map_err(|error| format!("keys[{number}].{error}"))?;
        if let Some(right) = allowed_rights.iter().find(|right| denied_rights.contains(right)) {
            return Err(format!("keys[{number}].allow: expected no right that deny lists too, got {}", right.name()));
        }
        let key = ApiKey {
            id: intern_key_id(&id),
            credential,
            role,
            scope,
            denied_rights,
            allowed_rights,
            shop,
            revoked: CancellationToken::new(),
        };
        if keys.insert(id, Arc::new(key)).is_some() {
            return Err(format!("keys[{number}].id: another key already has this id"));
        }
    }
    Ok(KeyFile { node_secrets: raw.node_secrets, keys, comparison_hash })
}

/// Keeps a key id for the life of the process, so that calls can carry it without reference counting. The leak is
/// bounded, because ids come only from the keys files of nodes.
pub fn intern_key_id(id: &str) -> &'static str {
    static IDS: RwLock<BTreeSet<&str>> = RwLock::new(BTreeSet::new());
    if let Some(interned) = IDS.read().get(id) {
        return interned;
    }
    let id: &'static str = id.to_owned().leak();
    IDS.write().insert(id);
    id
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECRET: &str = "0123456789abcdef0123456789abcdef";

    fn hash_of(secret: &str) -> String {
        hex::encode(Sha256::digest(secret.as_bytes()))
    }

    fn file(text: &str) -> Result<ApiKeys, String> {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("keys.toml");
        std::fs::write(&path, text).expect("written");
        ApiKeys::open(Some(&path)).map_err(|error| error.to_string())
    }

    fn keys() -> ApiKeys {
        let text = format!(
            "node_secrets = [\"{SECRET}\", \"{}\"]\n[[keys]]\nid = \"orders\"\nsha256 = \"{}\"\nrole = \"service\"\n",
            "n".repeat(40),
            hash_of("s3cret")
        );
        // This is how the file looks when it is copied from a web page and saved on Windows.
        file(&format!("\u{feff}{}", text.replace('\n', "\u{a0}\r\n"))).expect("right")
    }

    #[test]
    fn a_key_is_its_id_and_its_secret() {
        let keys = keys();
        let caller = |shown: &str| keys.identify_caller(Some(shown.as_bytes()));
        for shown in ["Bearer orders.s3cret", "bearer orders.s3cret"] {
            assert!(
                matches!(caller(shown), Ok(CallerIdentity::Key(key)) if (key.id, key.role) == ("orders", Role::Service))
            );
        }
        for node in [SECRET, &"n".repeat(40)] {
            assert!(matches!(caller(&format!("Bearer node.{node}")), Ok(CallerIdentity::Node)));
        }
        for wrong in [
            "",
            "Bearer",
            "Bearer orders",
            "Bearer orders.",
            "Bearer orders.S3cret",
            "Bearer x.s3cret",
            "Basic b3JkZXJz",
        ] {
            assert!(matches!(caller(wrong), Err(Error::Unauthenticated { .. })), "{wrong}");
        }
        assert!(matches!(keys.identify_caller(None), Err(Error::Unauthenticated { .. })));
        assert!(matches!(keys.identify_caller(Some(b"Bearer \xff")), Err(Error::Unauthenticated { .. })));
        assert!(matches!(ApiKeys::default().identify_caller(None), Ok(CallerIdentity::Anonymous)));
    }

    #[test]
    fn a_change_is_found_by_content_and_a_rejected_file_keeps_the_loaded_hash() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let write = |text: &str| {
            std::fs::write(file.path(), text).expect("written");
            file.as_file().set_modified(std::time::UNIX_EPOCH).expect("the time is set");
        };
        let valid = format!("node_secrets = ['{SECRET}']");
        write(&valid);
        let keys = ApiKeys::open(Some(file.path())).expect("valid");
        // Nodes compare this hash, so the previous release must report the same one.
        let hash = Sha256::digest(format!(r#"{{"node_secrets":["{SECRET}"]}}"#));
        for (text, is_rejected, has_same_hash) in [
            (valid.clone(), false, true),
            ("node_secrets = []".into(), true, true),
            (valid.replace('0', "z"), false, false),
        ] {
            write(&text);
            keys.reload_if_changed();
            assert_eq!((keys.is_file_rejected(), keys.comparison_hash() == hash[..]), (is_rejected, has_same_hash));
        }
    }

    #[test]
    fn a_new_denial_ends_the_streams_of_a_key() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let hash = hash_of("s");
        let entry = format!("node_secrets = ['{SECRET}']\n[[keys]]\nid = 'w'\nsha256 = '{hash}'\nrole = 'executor'\n");
        std::fs::write(file.path(), &entry).expect("written");
        let keys = ApiKeys::open(Some(file.path())).expect("valid");
        let revoked = keys.loaded_keys_file().expect("a file").keys["w"].revoked.clone();
        for (field, is_revoked) in [("allow", false), ("deny", true)] {
            std::fs::write(file.path(), format!("{entry}{field} = ['reserved-topics']")).expect("written");
            keys.reload_if_changed();
            assert_eq!(revoked.is_cancelled(), is_revoked, "{field}");
        }
    }

    #[test]
    fn a_subject_is_no_secret() {
        let subject = hash_of("s");
        let text = format!("node_secrets = ['{SECRET}']\n[[keys]]\nid = 'kim'\nsubject = '{subject}'\nrole = 'reader'");
        let keys = file(&text).expect("valid");
        assert_eq!(keys.find_by_subject(&subject).expect("found").id, "kim");
        assert!(keys.find_by_subject(&subject.to_uppercase()).is_none());
        for secret in ["", "s", &subject] {
            assert!(keys.identify_caller(Some(format!("Bearer kim.{secret}").as_bytes())).is_err());
        }
    }

    #[test]
    fn nodes_present_a_secret_that_the_others_accept() {
        let keys = keys();
        let shown = NodeCredential(keys.clone()).call(Request::new(())).expect("passed on");
        let shown = shown.metadata().get("authorization").expect("shown");
        assert!(shown.is_sensitive());
        assert!(matches!(keys.identify_caller(Some(shown.as_bytes())), Ok(CallerIdentity::Node)));
        let open = NodeCredential(ApiKeys::default()).call(Request::new(())).expect("passed on");
        assert!(open.metadata().is_empty());
    }

    #[test]
    fn an_error_in_the_file_names_the_field_and_no_secret() {
        let hash = "a".repeat(64);
        let one = |id: &str, hash: &str, role: &str| {
            format!("node_secrets = [\"{SECRET}\"]\n[[keys]]\nid = \"{id}\"\nsha256 = \"{hash}\"\nrole = \"{role}\"\n")
        };
        let person = |subject: &str, role: &str| one("kim", subject, role).replace("sha256", "subject");
        for (text, expected) in [
            (String::new(), "node_secrets"),
            (person("7", "service"), "keys[0].subject: expected only with the role"),
            (person("", "reader"), "keys[0].subject: expected the person's id"),
            (person("7 ", "reader"), "keys[0].subject: expected the person's id"),
            (
                person("7", "reader") + "[[keys]]\nid = 'b'\nsubject = '7'\nrole = 'operator'",
                "keys[1].subject: another",
            ),
            (person("7", "reader").replace("subject", "#"), "keys[0].sha256: expected either"),
            (one("a", &hash, "reader") + "subject = '7'", "keys[0].sha256: expected either"),
            ("node_secrets = []".into(), "node_secrets: expected at least one"),
            ("node_secrets = [\"short-secret\"]".into(), "32 to 128"),
            (one("", &hash, "service"), "keys[0].id"),
            (one("Orders", &hash, "service"), "keys[0].id"),
            (one("node", &hash, "service"), "keys[0].id"),
            (one("orders", "abc", "service"), "keys[0].sha256: expected 64"),
            (one("orders", &hash, "king"), "king"),
            (one("a", &hash, "service") + "namespaces = \"shop\"", "line 6: "),
            (one("orders", &hash, "node"), "keys[0].role"),
            (one("a", &hash, "service") + "namespaces = []", "keys[0].namespaces: expected one or more"),
            (one("a", &hash, "service") + "namespaces = [\"*\"]", "keys[0].namespaces: expected 1 to"),
            (one("a", &hash, "service") + "topics = [\"t\"]", "keys[0].topics: expected only with the role executor"),
            (one("a", &hash, "executor") + "topics = [\"*.send\"]", "keys[0].topics: expected 1 to"),
            (one("a", &hash, "service") + "shop = \"s\"", "keys[0].shop: expected only with the role shop"),
            (one("a", &hash, "service") + "deny = [\"full-data\"]", "keys[0].deny: expected only with the role"),
            (one("a", &hash, "support") + "deny = [\"refunds\"]", "refunds-beyond-terms"),
            (one("a", &hash, "support") + "allow = ['reserved-topics']", "keys[0].allow: expected only with the role"),
            (one("a", &hash, "support") + "allow = ['full-data']\ndeny = ['full-data']", "keys[0].allow: expected no"),
            (one("a", &hash, "shop") + "shop = \" \"", "keys[0].shop: expected 1 to 64"),
            (
                format!("{}[[keys]]\nid = \"a\"\nsha256 = \"{hash}\"\nrole = \"shop\"\n", one("a", &hash, "shop")),
                "already has this id",
            ),
            (format!("{}\ncolour = 1\n", one("a", &hash, "shop")), "colour"),
        ] {
            let error = file(&text).expect_err(expected);
            assert!(error.contains(expected), "{error}");
            assert!(!error.contains(SECRET) && !error.contains("short-secret"), "{error}");
        }
        assert!(ApiKeys::open(Some(Path::new("/nowhere/keys.toml"))).is_err());
    }
}
