//! Parses the commands of a runbook.

use std::collections::VecDeque;

use anyhow::{Context, Result, ensure};

use super::machines::NODES;

const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/runbooks");

/// The `sh` blocks of a page.
#[derive(Debug)]
pub struct Page {
    /// The variables to which the first block gives example values.
    pub variables: Vec<String>,
    /// The other blocks that have not run yet.
    pub steps: VecDeque<Step>,
}

/// One block of commands, to be run on one machine.
#[derive(Debug)]
pub struct Step {
    /// The heading above the block.
    pub heading: String,
    /// The node that runs the block, or `None` for the operator's machine.
    pub node: Option<usize>,
    pub script: String,
}

impl Page {
    pub fn read(name: &str) -> Result<Page> {
        let file = format!("{FOLDER}/{name}.md");
        Page::parse(&std::fs::read_to_string(&file).context(file.clone())?).context(file)
    }

    fn parse(text: &str) -> Result<Page> {
        let (mut lines, mut heading, mut steps) = (text.lines().map(str::trim), "", VecDeque::new());
        while let Some(line) = lines.next() {
            heading = line.strip_prefix("## ").unwrap_or(heading);
            if line == "```sh" {
                let block: Vec<&str> = lines.by_ref().take_while(|line| *line != "```").collect();
                let machines = machines(block.first().unwrap_or(&""))?.into_iter();
                steps.extend(machines.map(|node| Step { heading: heading.into(), node, script: block.join("\n") }));
            }
        }
        let examples = steps.pop_front().context("expected a block of variables")?.script;
        let variables = examples.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).map(|line| {
            let (name, _) = line.split_once('=').with_context(|| format!("expected NAME=value, got {line:?}"))?;
            Ok(name.to_owned())
        });
        // A drill must not touch a Bosingak that is installed on this machine.
        for Step { heading, script, .. } in &steps {
            ensure!(!script.contains("/etc/") && !script.contains("/var/"), "{heading}: expected variables for paths");
        }
        Ok(Page { variables: variables.collect::<Result<_>>()?, steps })
    }
}

fn machines(first_line: &str) -> Result<Vec<Option<usize>>> {
    let Some(place) = first_line.strip_prefix("# on ") else { return Ok(vec![None]) };
    let is_named = |node: &usize| place.starts_with("every node") || place.contains(&node.to_string());
    let nodes: Vec<_> = NODES.into_iter().filter(is_named).map(Some).collect();
    ensure!(!nodes.is_empty(), "expected \"every node\" or nodes from 1 to 3, got {first_line:?}");
    Ok(nodes)
}

#[cfg(test)]
mod tests {
    use clap::ValueEnum;

    use super::*;
    use crate::drill::Runbook;

    #[test]
    fn every_page_of_a_task_has_a_drill_and_commands() {
        for file in std::fs::read_dir(FOLDER).unwrap() {
            let name = file.unwrap().file_name().to_string_lossy().replace(".md", "");
            if !name.starts_with("README") && !name.starts_with("Bosingak") {
                Runbook::from_str(&name, false).unwrap();
                assert!(!Page::read(&name).unwrap().steps.is_empty(), "{name}");
            }
        }
    }

    #[test]
    fn blocks_run_where_they_say() {
        let page = |block| Page::parse(&format!("```sh\nA=1\n```\n```text\noutput\n```\n```sh\n{block}\n```"));
        let nodes = |block| page(block).unwrap().steps.iter().map(|step| step.node).collect::<Vec<_>>();
        assert_eq!(nodes("true"), [None]);
        assert_eq!(nodes("# on nodes 2 and 3"), [Some(2), Some(3)]);
        assert_eq!(nodes("# on every node, one at a time"), NODES.map(Some));
        assert!(page("# on the leader").is_err());
        assert!(page("ls /var/lib/bosingak").is_err());
    }
}
