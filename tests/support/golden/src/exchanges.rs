//! Recorded requests and responses of a released build. Users' programs depend on these responses.

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::Value;

/// A file of recorded exchanges, which a test replays one by one.
///
/// A line that starts with `> ` is a request. The line below it starts with `< ` and holds the response as JSON. If the
/// release's response was wrong, a further line that starts with `! ` holds the correct one. All other lines are
/// comments.
///
/// A response may gain fields, but no recorded field may be missing or have a different value. `GOLDEN=write` records
/// missing responses and never changes existing ones.
#[derive(Debug)]
pub struct Exchanges {
    path: PathBuf,
    /// Fields whose value differs in every run, or is a message for people. They must be present with the same JSON
    /// type.
    any: Vec<&'static str>,
    /// Lists whose order is not compared.
    sorted: &'static [&'static str],
    lines: Vec<String>,
    at: usize,
    wrong: Vec<String>,
    written: bool,
}

impl Exchanges {
    /// Reads a file of exchanges, and panics if that fails. The values of the fields named in `any` are not compared.
    pub fn of(path: impl AsRef<Path>, any: &[&'static str]) -> Exchanges {
        let path = path.as_ref().to_owned();
        let text = fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
        let lines = text.lines().map(str::to_owned).collect();
        Exchanges { path, any: any.to_vec(), sorted: &[], lines, at: 0, wrong: Vec::new(), written: false }
    }

    /// Compares the lists with these names in the order of their items' `id`, whatever order the responses have.
    #[must_use]
    pub fn sorting_by_id(self, lists: &'static [&'static str]) -> Exchanges {
        Exchanges { sorted: lists, ..self }
    }

    /// Returns the next request. Pass its response to [`answered`](Self::answered).
    pub fn next_request(&mut self) -> Option<String> {
        let at = self.lines[self.at..].iter().position(|line| line.starts_with("> "))?;
        self.at += at + 1;
        Some(self.lines[self.at - 1][2..].to_owned())
    }

    /// Compares the current build's response with the recorded one. [`done`](Self::done) reports the differences.
    ///
    /// Panics if no response is recorded and `GOLDEN=write` is not set.
    pub fn answered(&mut self, today: &Value) {
        let request = self.lines[self.at - 1].clone();
        match self.lines.get(self.at).and_then(|line| line.strip_prefix("< ")) {
            Some(kept) => {
                let kept = self.lines.get(self.at + 1).and_then(|line| line.strip_prefix("! ")).unwrap_or(kept);
                let kept = serde_json::from_str(kept).unwrap_or_else(|error| panic!("{request}: {error}"));
                let wrong = differences(&self.any, "", &self.sort(kept), &self.sort(today.clone()));
                self.wrong.extend(wrong.into_iter().map(|what| format!("{request}\n    {what}")));
            }
            None => {
                let writes = std::env::var_os("GOLDEN").is_some_and(|value| value == "write");
                assert!(writes, "{request}: no answer is kept");
                self.lines.insert(self.at, format!("< {today}"));
                self.written = true;
            }
        }
    }

    fn sort(&self, mut response: Value) -> Value {
        for path in self.sorted.iter().flat_map(|name| [format!("/{name}"), format!("/body/{name}")]) {
            if let Some(Value::Array(items)) = response.pointer_mut(&path) {
                items.sort_by_key(|item| item["id"].to_string());
            }
        }
        response
    }

    /// Saves newly recorded responses, and panics with the list of differences if there are any. Call it after the last
    /// request.
    pub fn done(self) {
        if self.written {
            fs::write(&self.path, self.lines.join("\n") + "\n").expect("a kept file can be written");
        }
        let Exchanges { path, wrong, .. } = self;
        assert!(wrong.is_empty(), "{}: programs rely on other answers:\n{}", path.display(), wrong.join("\n"));
    }
}

/// Lists the recorded fields that are missing or different in `today`, each with its path.
fn differences(any: &[&str], path: &str, kept: &Value, today: &Value) -> Vec<String> {
    let name = path.rsplit('.').next().unwrap_or_default();
    match (kept, today) {
        (Value::Object(kept), Value::Object(today)) => {
            let fields = kept.iter().map(|(name, kept)| (format!("{path}.{name}"), kept, today.get(name)));
            let wrong = fields.map(|(path, kept, today)| match today {
                Some(today) => differences(any, &path, kept, today),
                None => vec![format!("{path} is missing; it was {kept}")],
            });
            wrong.flatten().collect()
        }
        (Value::Array(kept), Value::Array(today)) if kept.len() == today.len() => {
            let pairs = kept.iter().zip(today).enumerate();
            pairs.flat_map(|(at, (kept, today))| differences(any, &format!("{path}[{at}]"), kept, today)).collect()
        }
        _ if kept == today => Vec::new(),
        _ if any.contains(&name) && std::mem::discriminant(kept) == std::mem::discriminant(today) => Vec::new(),
        _ => vec![format!("{path} is {today}; it was {kept}")],
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn fields_are_added_and_nothing_else_changes() {
        let kept = json!({ "id": "a", "nonce": "x", "items": [{ "n": 1 }] });
        let wrong = |today: Value| differences(&["nonce"], "", &kept, &today);
        assert_eq!(wrong(json!({ "id": "a", "new": 1, "nonce": "y", "items": [{ "n": 1, "new": [] }] })), [""; 0]);
        assert_eq!(wrong(json!({ "id": "a", "nonce": 7, "items": [{ "n": 1 }] })), [r#".nonce is 7; it was "x""#]);
        assert_eq!(wrong(json!({ "id": "a", "nonce": "x", "items": [{}] })), [".items[0].n is missing; it was 1"]);
        assert_eq!(wrong(json!({ "id": "b", "nonce": "x", "items": [] })).len(), 2);
    }

    #[test]
    #[should_panic(expected = "> get a\n    .n is 2; it was 1")]
    fn a_changed_response_is_reported() {
        let dir = tempfile::tempdir().expect("made");
        let path = dir.path().join("exchanges");
        fs::write(&path, "# A story.\n> get a\n< {\"n\":1}\n").expect("written");
        let mut exchanges = Exchanges::of(path, &[]);
        assert_eq!(exchanges.next_request().as_deref(), Some("get a"));
        exchanges.answered(&json!({ "n": 2 }));
        assert_eq!(exchanges.next_request(), None);
        exchanges.done();
    }
}
