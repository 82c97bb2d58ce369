//! Compares the documentation with the code.

use std::collections::BTreeSet;

use commerce_rules::sale::{OrderState, PlaceState};

/// Returns the arrows of a page's diagram, without those from its start.
fn drawn(page: &'static str) -> BTreeSet<(&'static str, &'static str)> {
    let diagram = page.split("```mermaid").nth(1).and_then(|rest| rest.split("```").next()).expect("a diagram");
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

/// Fails if the transitions of orders or places differ from their diagrams.
#[test]
fn the_diagrams_show_every_way_and_no_other() {
    let (sales, tickets) =
        (include_str!("../../../../docs/commerce/sales.md"), include_str!("../../../../docs/commerce/tickets.md"));
    assert_eq!(drawn(sales), coded(OrderState::name, OrderState::can_become));
    assert_eq!(drawn(tickets), coded(PlaceState::name, PlaceState::can_become));
}
