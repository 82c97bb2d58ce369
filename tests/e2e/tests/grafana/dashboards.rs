//! Reads the committed dashboards and compares them with the output of their generator.

use std::process::Command;

use serde_json::Value;

use crate::tools;

/// A committed dashboard.
pub struct Dashboard {
    /// The file name without its extension.
    pub name: String,
    pub json: Value,
}

/// Reads all committed dashboards.
pub fn all() -> Vec<Dashboard> {
    let names = tools::names("grafana/dashboards", ".json");
    assert_eq!(names.len(), 6, "{names:?}");
    let read = |name: String| {
        let text = tools::text(&format!("grafana/dashboards/{name}.json"));
        let json = serde_json::from_str(&text).unwrap_or_else(|error| panic!("{name}: {error}"));
        Dashboard { name, json }
    };
    names.into_iter().map(read).collect()
}

impl Dashboard {
    /// Returns the array at a JSON pointer. Panics if there is none.
    pub fn list(&self, pointer: &str) -> &[Value] {
        self.json.pointer(pointer).and_then(Value::as_array).unwrap_or_else(|| panic!("{}: no {pointer}", self.name))
    }

    /// Returns the panels, without row headings.
    pub fn panels(&self) -> impl Iterator<Item = &Value> {
        self.list("/panels").iter().filter(|panel| panel["type"] != "row")
    }

    /// Returns the expressions, each with the title of its panel.
    pub fn expressions(&self) -> Vec<(String, String)> {
        let mut found = Vec::new();
        for panel in self.panels() {
            let title = format!("{}: {}", self.name, string(&panel["title"]));
            for target in panel["targets"].as_array().expect("a panel has targets") {
                found.push((title.clone(), string(&target["expr"]).to_owned()));
            }
        }
        found
    }

    /// Returns the queries of the variables, as (variable, label, selector).
    pub fn variables(&self) -> Vec<(String, String, String)> {
        let queries = self.list("/templating/list").iter().filter(|variable| variable["type"] == "query");
        queries
            .map(|variable| {
                let text = string(&variable["query"]["query"]);
                let inner = text.strip_prefix("label_values(").and_then(|text| text.strip_suffix(')'));
                let (selector, label) = inner.and_then(|text| text.rsplit_once(", ")).expect("label_values(x, y)");
                (string(&variable["name"]).to_owned(), label.to_owned(), selector.to_owned())
            })
            .collect()
    }
}

/// Returns the expression of a panel, named as in `tonight: Executors`, with its variables filled in.
pub fn expression(panel: &str) -> String {
    let mut expressions = all().into_iter().flat_map(|dashboard| dashboard.expressions());
    substitute(&expressions.find(|(title, _)| title == panel).expect(panel).1)
}

/// Fills in variables as Grafana does for one cluster and all nodes.
pub fn substitute(expression: &str) -> String {
    let filled = expression
        .replace("$__rate_interval", "1m")
        .replace("$__range", "5m")
        .replace("$cluster", "bosingak")
        .replace("$node", ".*");
    // Any remaining `$` must refer to a capture group of a regular expression.
    for (at, _) in filled.match_indices('$') {
        let next = filled[at + 1..].chars().next();
        assert!(next.is_some_and(|next| next.is_ascii_digit()), "unknown variable in {expression}");
    }
    filled
}

/// Returns the value as a string. Panics if it has another type.
pub fn string(value: &Value) -> &str {
    value.as_str().unwrap_or_else(|| panic!("not a text: {value}"))
}

/// Fails if a panel is changed only in the JSON or only in the generator.
#[test]
fn committed_dashboards_are_what_the_generator_makes() {
    let made = tempfile::tempdir().unwrap();
    tools::succeed(Command::new("python3").arg(tools::file("grafana/generate")).arg(made.path()));
    let mut files = 0;
    for entry in std::fs::read_dir(made.path()).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().and_then(|name| name.to_str()).unwrap().to_owned();
        let committed = tools::text(&format!("grafana/dashboards/{name}"));
        let made = std::fs::read_to_string(&path).unwrap();
        assert!(made == committed, "{name} is not what `python3 grafana/generate` makes: run it and commit");
        files += 1;
    }
    assert_eq!(files, all().len(), "a committed dashboard is not generated");
}
