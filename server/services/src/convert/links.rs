//! Validates the links of a Schedule request: its dependencies, its parent, its children and its concurrency key.

use std::mem::take;

use node::replica::routing::hash_tag;
use node::validate::{ID_CHARS_MAX, LABELS_MAX, Violations, quote_value};
use proto::v1;
use scheduler::command::{Concurrency, Links, ParentOptions};
use scheduler::record::links::PARENT_LABEL;

/// The label that the server adds, so that lists and bulk changes can select the triggers of a concurrency key.
const CONCURRENCY_KEY_LABEL: &str = "concurrency-key";

/// Writes the defaults into a request with links. A retry is recognized by the request's hash, which must be the same
/// whether the caller states a default or omits it.
pub(super) fn fill_defaults(v: &mut Violations, request: &mut v1::ScheduleRequest) {
    // Without a due time, the trigger is due at once.
    request.when.get_or_insert_default().when.get_or_insert(v1::when::When::After(Default::default()));
    let Some(concurrency) = &mut request.concurrency else { return };
    if concurrency.key.is_empty() {
        let field = match concurrency {
            v1::Concurrency { limit: 1.., .. } => "concurrency.limit",
            v1::Concurrency { strict: true, .. } => "concurrency.strict",
            _ => "concurrency.key",
        };
        v.push(field, "expected a concurrency key, got none");
    }
    concurrency.limit = concurrency.limit.max(1);
}

/// Takes the links out of a request that has some, and adds their labels to it.
pub(super) fn take_links_and_add_labels(v: &mut Violations, request: &mut v1::ScheduleRequest) -> Box<Links> {
    let links = Box::new(Links {
        depends_on: take(&mut request.depends_on),
        ignore_failed_dependencies: request.ignore_failed_dependencies,
        parent: take(&mut request.parent),
        // If set, the trigger is a parent. The field has its options, not the ids of its children.
        options_as_parent: request
            .children
            .map(|settings| ParentOptions { wait_for_dead_letters: settings.wait_for_dead_letters }),
        // With `strict`, a dead letter still counts against the key's limit.
        concurrency: request.concurrency.take().map(|settings| Concurrency {
            key: settings.key,
            limit: settings.limit,
            strict: settings.strict,
        }),
    });
    let id = &request.id;
    let parent = &links.parent;
    let key = links.concurrency.as_ref().map_or("", |concurrency| &concurrency.key);
    check_same_tag(v, id, &links, key);
    check_dependencies(v, id, &links);
    if !parent.is_empty() {
        check_linked_id(v, "parent", id, parent);
    }
    if let Some(Concurrency { limit, .. }) = links.concurrency.as_ref().filter(|_| !key.is_empty()) {
        v.check_trigger_id("concurrency.key", key);
        v.require(*limit <= Links::CONCURRENCY_LIMIT_MAX, "concurrency.limit", || {
            format!("expected 1 to {}, got {limit}", Links::CONCURRENCY_LIMIT_MAX)
        });
    }
    let link_labels = [(PARENT_LABEL, parent.as_str()), (CONCURRENCY_KEY_LABEL, key)]
        .into_iter()
        .filter(|(_, value)| !value.is_empty());
    let label_count = request.labels.len();
    let labels_max = LABELS_MAX - link_labels.clone().count();
    // More than `LABELS_MAX` is reported by the general check of labels.
    v.require(label_count <= labels_max || label_count > LABELS_MAX, "labels", || {
        format!("expected at most {labels_max} labels, because the server adds those of the links, got {label_count}")
    });
    // Skip a link that is too long for a label. The error is reported on the link's own field.
    for (name, value) in link_labels.filter(|(_, value)| label_count <= labels_max && value.len() <= ID_CHARS_MAX) {
        let is_new = request.labels.insert(name.to_owned(), value.to_owned()).is_none();
        v.require(is_new, "labels", || format!("expected no label {name} beside that link: the server adds it"));
    }
    links
}

fn check_dependencies(v: &mut Violations, id: &str, links: &Links) {
    let ids = &links.depends_on;
    let max = Links::DEPENDENCIES_MAX;
    v.require(ids.len() <= max, "depends_on", || format!("expected at most {max} ids, got {}", ids.len()));
    for (index, other) in ids.iter().enumerate().take(max) {
        check_linked_id(v, "depends_on", id, other);
        v.require(!ids[..index].contains(other), "depends_on", || {
            format!("expected each id once, got {} twice", quote_value(other))
        });
    }
    v.require(!links.ignore_failed_dependencies || !ids.is_empty(), "ignore_failed_dependencies", || {
        "expected only together with depends_on".into()
    });
}

fn check_linked_id(v: &mut Violations, field: &str, id: &str, other: &str) {
    v.reject_reserved_name(field, other);
    v.require(other != id || id.is_empty(), field, || {
        "expected the id of another trigger, got the trigger's own".into()
    });
    v.check_trigger_id(field, other);
}

/// Checks that the id and all links have the same `{tag}`. Only that puts them into one partition. The tag of an id
/// without braces is the whole id.
///
/// All error messages suggest the same tag: that of a linked trigger if there is one, because its id cannot change.
fn check_same_tag(v: &mut Violations, id: &str, links: &Links, key: &str) {
    let dependencies = links.depends_on.iter().take(Links::DEPENDENCIES_MAX).map(|other| ("depends_on", &other[..]));
    let mut linked: Vec<_> = dependencies.chain([("parent", &links.parent[..]), ("concurrency.key", key)]).collect();
    linked.retain(|(_, other)| !other.is_empty());
    let (first_field, first) = linked.first().copied().unwrap_or_default();
    v.require(!id.is_empty(), "id", || {
        format!("expected an id for a trigger with links, such as {}, got none", example_id("job", first))
    });
    v.require(id.is_empty() || first.is_empty() || hash_tag(id) == hash_tag(first), first_field, || {
        let [own_tag, other_tag] = [id, first].map(|text| quote_value(hash_tag(text)));
        format!(
            "expected the tag of the trigger's id, {own_tag}, got the tag {other_tag}; a tag is the part in braces, so \
             give the trigger an id such as {}",
            example_id("job", first)
        )
    });
    for (field, other) in linked.into_iter().filter(|(_, other)| hash_tag(other) != hash_tag(first)) {
        let [first_tag, other_tag] = [first, other].map(|text| quote_value(hash_tag(text)));
        let advice = if field == "concurrency.key" { "use a key" } else { "schedule that trigger with an id" };
        let example = example_id(&other.replace(['{', '}'], ""), first);
        v.push(
            field,
            format!("expected one tag in all links, {first_tag}, got {other_tag}; {advice} such as {example}"),
        );
    }
}

/// Returns another valid id with the tag of `other`, or a general example if there is none.
fn example_id(name: &str, other: &str) -> String {
    let mut id = format!("{name}-{{{}}}", hash_tag(other));
    if id == other {
        id += "-2";
    }
    let is_valid =
        hash_tag(&id) == hash_tag(other) && Violations::run_checks(|v| v.check_trigger_id("id", &id)).is_ok();
    if is_valid { id } else { "job-{order-1}".into() }
}
