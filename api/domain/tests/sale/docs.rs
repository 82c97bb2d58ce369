//! What the documentation says, compared with the code.

use std::collections::BTreeSet;

use domain::sale::{OrderState, PlaceState};

/// The arrows of the n-th diagram, without those from its start.
fn drawn(number: usize) -> BTreeSet<(&'static str, &'static str)> {
    let text = include_str!("../../../../docs/sales.md");
    let diagram = text.split("```mermaid").nth(number).and_then(|rest| rest.split("```").next()).expect("a diagram");
    let arrows = diagram.lines().filter_map(|line| line.split_once("-->"));
    arrows
        .map(|(from, to)| (from.trim(), to.split(':').next().unwrap_or_default().trim()))
        .filter(|(from, _)| *from != "[*]")
        .collect()
}

fn coded<S: TryFrom<i32> + Copy>(
    name: fn(S) -> &'static str,
    leads_to: fn(S, S) -> bool,
) -> BTreeSet<(&'static str, &'static str)> {
    let all = || (1..).map_while(|number| S::try_from(number).ok());
    all().flat_map(|from| all().filter(move |to| leads_to(from, *to)).map(move |to| (name(from), name(to)))).collect()
}

/// Red when an order or a place can go another way than its diagram shows.
#[test]
fn the_diagrams_show_every_way_and_no_other() {
    assert_eq!(drawn(1), coded(OrderState::name, OrderState::leads_to));
    assert_eq!(drawn(2), coded(PlaceState::name, PlaceState::leads_to));
}
