//! Draws the screen of `bosingak top` from a [`View`]: the latest snapshot of the cluster, and the user's choices such
//! as the sort order.

use std::time::Duration;

use input::number::format_with_commas;
use ratatui::Frame;
use ratatui::layout::{Constraint, Layout, Rect};
use ratatui::style::{Color, Modifier, Style};
use ratatui::text::{Line, Span as TextSpan};
use ratatui::widgets::{Block, Clear, Paragraph, Sparkline};
use unicode_width::UnicodeWidthStr;

use super::snapshot::{ClusterSnapshot, PartitionHealth, PartitionSummary, question_mark_unless_known};
use super::view::{ForecastSpan, View};
use crate::common::table::{escape_controls, truncate_to_width};
use crate::common::{duration, text_fit, timestamp};

/// The maximum number of notes (alarms and polling errors) on the screen. Further notes are only counted.
const NOTES_MAX: usize = 4;
/// The maximum number of lines of one note.
const NOTE_LINES_MAX: usize = 2;
/// The number of partition rows that take priority over the executors and the forecast.
const PARTITION_ROWS_MIN: usize = 4;
/// The height of the forecast, including its title.
const FORECAST_LINES: u16 = 4;
/// The maximum height of the executor table, including its header.
const EXECUTOR_LINES_MAX: u16 = 8;
/// The minimum screen height at which the forecast is shown.
const FORECAST_SCREEN_HEIGHT_MIN: u16 = 16;

/// The columns of the partitions: the title, and the title on a narrow terminal. The short titles fill 80 columns.
const PARTITION_COLUMNS: [(&str, &str); 12] = [
    ("PARTITION", "PART"),
    ("LEADER", "NODE"),
    ("TERM", "TERM"),
    ("APPLIED", "APPLIED"),
    ("LAG", "LAG"),
    ("PENDING", "PENDING"),
    ("OVERDUE", "OVERDUE"),
    ("OLDEST", "OLDEST"),
    ("IN FLIGHT", "BUSY"),
    ("FIRED/S", "FIRED/S"),
    ("DONE/S", "DONE/S"),
    ("HEALTH", "HEALTH"),
];
/// The columns that are dropped, in this order, on a terminal of fewer than 80 columns.
const DROPPABLE_COLUMNS: [&str; 6] = ["APPLIED", "TERM", "LAG", "FIRED/S", "BUSY", "DONE/S"];

const HELP: &str = " q, Esc      quit
 p, space    pause or resume updates
 s           sort partitions by the next column
 r           reverse the order
 f           forecast of the next hour, or of the next day
 arrows, j k scroll partitions
 ?           this help

 pending     not due yet, or held back by a pause or a rate limit
 overdue     fired and not ended, whether dispatched or not
 lateness    time from due to first dispatch, in the last
             interval; upper bounds
 NODE, BUSY  on a narrow terminal: the leader; in flight
 HEARSAY     the leader does not answer: data from another node
 ? as value  unknown: there is no leader, or it does not answer";

pub fn draw(view: &View, colour: bool, frame: &mut Frame<'_>) {
    let style = Styles { colour };
    let area = frame.area();
    let width = usize::from(area.width);
    let notes = note_lines(view, width);
    let Some(snapshot) = &view.snapshot else {
        let waiting = if view.poll_error.is_empty() { "asking the nodes" } else { "no node answers" };
        let mut lines = vec![Line::from(format!("bosingak top: {waiting}"))];
        lines.extend(notes.into_iter().map(|note| Line::styled(note, style.alarm())));
        lines.push(Line::from("q quit"));
        frame.render_widget(Paragraph::new(lines), area);
        return;
    };
    let header = header_lines(view, snapshot, &style, width);
    let height = |lines: usize| u16::try_from(lines).unwrap_or(u16::MAX);
    // The 2 lines are the header of the partition table and the footer.
    let reserved_lines = header.len() + notes.len() + snapshot.partitions.len().min(PARTITION_ROWS_MIN) + 2;
    let spare_lines = area.height.saturating_sub(height(reserved_lines));
    // The 2 lines are a blank line and the header of the executor table.
    let executors_height = height(snapshot.executors.len() + 2).min(EXECUTOR_LINES_MAX).min(spare_lines);
    let has_forecast = area.height >= FORECAST_SCREEN_HEIGHT_MIN && spare_lines - executors_height >= FORECAST_LINES;
    let forecast_height = if has_forecast { FORECAST_LINES } else { 0 };
    let [header_area, notes_area, forecast_area, partitions_area, executors_area, footer_area] = Layout::vertical([
        Constraint::Length(height(header.len())),
        Constraint::Length(height(notes.len())),
        Constraint::Length(forecast_height),
        Constraint::Fill(1),
        Constraint::Length(executors_height),
        Constraint::Length(1),
    ])
    .areas(area);
    frame.render_widget(Paragraph::new(header), header_area);
    let notes: Vec<Line<'_>> = notes.into_iter().map(|note| Line::styled(note, style.alarm())).collect();
    frame.render_widget(Paragraph::new(notes), notes_area);
    if forecast_height > 0 {
        draw_forecast(view, snapshot, &style, frame, forecast_area);
    }
    let (lines, scroll_position) = partition_lines(view, &style, partitions_area);
    frame.render_widget(Paragraph::new(lines), partitions_area);
    frame.render_widget(Paragraph::new(executor_lines(snapshot, &style, executors_area)), executors_area);
    frame.render_widget(Paragraph::new(footer(view, &scroll_position, &style, width)), footer_area);
    if view.shows_help {
        draw_help(frame, area);
    }
}

/// The text styles. Without colour, only bold and dim text are used.
struct Styles {
    colour: bool,
}

impl Styles {
    fn alarm(&self) -> Style {
        let style = Style::new().add_modifier(Modifier::BOLD);
        if self.colour { style.fg(Color::Red) } else { style }
    }

    fn bold(&self) -> Style {
        Style::new().add_modifier(Modifier::BOLD)
    }

    fn faint(&self) -> Style {
        Style::new().add_modifier(Modifier::DIM)
    }

    fn chart(&self) -> Style {
        if self.colour { Style::new().fg(Color::Cyan) } else { Style::new() }
    }
}

fn note_lines(view: &View, width: usize) -> Vec<String> {
    let mut notes = match &view.snapshot {
        Some(snapshot) if view.poll_error.is_empty() => snapshot.problem_notes(),
        Some(_) => vec![format!("no node answers: {}", view.poll_error)],
        None => Vec::from_iter(Some(view.poll_error.clone()).filter(|reason| !reason.is_empty())),
    };
    let more = notes.len().saturating_sub(NOTES_MAX);
    if more > 0 {
        notes.truncate(NOTES_MAX - 1);
        notes.push(format!("and {} more", more + 1));
    }
    let width = width.saturating_sub(2);
    let mut lines = Vec::new();
    for note in notes {
        let mut wrapped = text_fit::wrap_at_separator(&escape_controls(&note), " ", width);
        if wrapped.len() > NOTE_LINES_MAX {
            let rest = wrapped.split_off(NOTE_LINES_MAX - 1).join(" ");
            wrapped.push(truncate_to_width(&rest, width));
        }
        lines.extend(
            wrapped.iter().enumerate().map(|(index, line)| format!("{} {line}", if index == 0 { '!' } else { ' ' })),
        );
    }
    lines
}

fn header_lines<'a>(view: &View, snapshot: &ClusterSnapshot, style: &Styles, width: usize) -> Vec<Line<'a>> {
    let state = if view.paused { "PAUSED".to_owned() } else { format!("every {}", duration::format(view.interval)) };
    let answering = if view.poll_error.is_empty() { snapshot.responding_node_count() } else { 0 };
    let nodes = format!("{answering} of {} nodes answer", snapshot.nodes.len());
    let details = format!("  version {}  {state}", escape_controls(&snapshot.version));
    let room = width.saturating_sub(format!("bosingak top    {nodes}{details}").width());
    let cluster = truncate_to_width(&escape_controls(&snapshot.cluster), room);

    let has_current_counts = snapshot.has_current_counts();
    let all_leaders_responded = snapshot.all_leaders_responded();
    let sum = |value_of: fn(&PartitionSummary) -> u64| {
        question_mark_unless_known(has_current_counts, format_with_commas(snapshot.sum(value_of)))
    };
    let rate = |value_of: fn(&PartitionSummary) -> Option<f64>| {
        question_mark_unless_known(has_current_counts, format_rate(snapshot.total_rate(value_of)))
    };
    let oldest = snapshot
        .oldest_overdue_age()
        .filter(|_| all_leaders_responded)
        .map(|oldest| format!(", the oldest for {}", format_age(oldest)));
    let counts = format!(
        "pending {}  overdue {}{}  dead {}  fired {}/s  completed {}/s",
        sum(|partition| partition.unfired),
        sum(|partition| partition.fired_unfinished),
        oldest.unwrap_or_default(),
        sum(|partition| partition.dead_letters),
        rate(|partition| partition.fired_per_s),
        rate(|partition| partition.completed_per_s),
    );
    let lateness = match (snapshot.lateness.count, snapshot.lateness.p50, snapshot.lateness.p99) {
        (0, ..) => "-".to_owned(),
        (_, p50, p99) => format!("p50 {}  p99 {}", format_upper_bound(p50), format_upper_bound(p99)),
    };
    let knows_executors = all_leaders_responded && !snapshot.has_unlisted_executors;
    let delivery = format!(
        "lateness {}  executors {}  in flight {}  credit {}",
        question_mark_unless_known(all_leaders_responded, lateness),
        question_mark_unless_known(knows_executors, snapshot.executors.len().to_string()),
        question_mark_unless_known(
            knows_executors,
            format_with_commas(snapshot.executors.iter().map(|executor| executor.in_flight).sum::<u64>())
        ),
        question_mark_unless_known(
            all_leaders_responded,
            format_with_commas(snapshot.executors.iter().map(|executor| executor.credit).sum::<u64>())
        ),
    );
    let title = Line::from(vec![
        TextSpan::styled(format!("bosingak top  {cluster}  {nodes}"), style.bold()),
        TextSpan::styled(details, style.faint()),
    ]);
    let figures = [counts, delivery].into_iter().flat_map(|text| text_fit::wrap_at_separator(&text, "  ", width));
    std::iter::once(title).chain(figures.map(Line::from)).collect()
}

fn draw_forecast(view: &View, snapshot: &ClusterSnapshot, style: &Styles, frame: &mut Frame<'_>, area: Rect) {
    let (span_name, step_name, cells) = match view.forecast_span {
        ForecastSpan::Hour => ("hour", "minute", &snapshot.next_hour_forecast),
        ForecastSpan::Day => ("day", "quarter of an hour", &snapshot.next_day_forecast),
    };
    let cells: &[u64] = if snapshot.has_current_counts() { cells } else { &[] };
    let largest = cells.iter().max().copied().unwrap_or(0);
    let total: u64 = cells.iter().sum();
    let title = match cells.is_empty() {
        true => format!("due in the next {span_name}: unknown"),
        false => format!(
            "due in the next {span_name}: {}, at most {} a {step_name}",
            format_with_commas(total),
            format_with_commas(largest)
        ),
    };
    let [top, chart] = Layout::vertical([Constraint::Length(1), Constraint::Fill(1)]).areas(area);
    frame.render_widget(Paragraph::new(Line::styled(title, style.bold())), top);
    let columns = resample(cells, usize::from(area.width));
    frame.render_widget(
        Sparkline::default().data(&columns).max(columns.iter().max().copied().unwrap_or(0).max(1)).style(style.chart()),
        chart,
    );
}

/// Fits the forecast's cells, which are counts per time span, to `columns`: widens each cell, or sums several cells
/// into one column.
fn resample(cells: &[u64], columns: usize) -> Vec<u64> {
    if cells.is_empty() || columns == 0 {
        return Vec::new();
    }
    let columns_per_cell = columns / cells.len();
    if columns_per_cell >= 1 {
        return cells.iter().flat_map(|count| std::iter::repeat_n(*count, columns_per_cell)).collect();
    }
    cells.chunks(cells.len().div_ceil(columns)).map(|chunk| chunk.iter().sum()).collect()
}

/// Returns the visible lines of the partition table, and the scroll position as text if some are hidden.
fn partition_lines<'a>(view: &View, style: &Styles, area: Rect) -> (Vec<Line<'a>>, String) {
    let partitions = view.sorted_partitions();
    let table = partition_table(&partitions, usize::from(area.width));
    // `PartitionHealth` is ordered from best to worst.
    let is_unhealthy = |index: usize| partitions[index].health > PartitionHealth::Good;
    let mut lines = highlight_table(table, style, is_unhealthy);
    let visible_rows = usize::from(area.height).saturating_sub(1);
    // Do not scroll past the last full page.
    let first = view.scroll_offset.min(partitions.len().saturating_sub(visible_rows));
    lines.drain(1..=first);
    let scroll_position = if first == 0 && lines.len() <= visible_rows + 1 {
        String::new()
    } else {
        let last = (first + visible_rows).min(partitions.len());
        format!("  partitions {} to {last} of {}", first + 1, partitions.len())
    };
    (lines, scroll_position)
}

/// Returns the header and a line for each partition, in the fullest form that fits: wide cells, then narrow cells, then
/// fewer columns.
fn partition_table(partitions: &[&PartitionSummary], width: usize) -> Vec<String> {
    let fits = |lines: &[String]| lines.iter().all(|line| line.width() <= width);
    let wide_rows: Vec<Vec<String>> = partitions.iter().map(|item| partition_cells(item, false)).collect();
    let wide = align_table(&PARTITION_COLUMNS.map(|(title, _)| title), &wide_rows, "  ");
    if fits(&wide) {
        return wide;
    }
    let mut header = PARTITION_COLUMNS.map(|(_, title)| title).to_vec();
    let mut narrow_rows: Vec<Vec<String>> = partitions.iter().map(|item| partition_cells(item, true)).collect();
    for title in DROPPABLE_COLUMNS {
        if fits(&align_table(&header, &narrow_rows, " ")) {
            break;
        }
        let Some(index) = header.iter().position(|item| *item == title) else { continue };
        header.remove(index);
        narrow_rows.iter_mut().for_each(|row| drop(row.remove(index)));
    }
    align_table(&header, &narrow_rows, " ")
}

/// Returns the cells in the order of [`PARTITION_COLUMNS`]. Narrow cells are no wider than their short titles, except
/// that the lag may have four characters and the health nine.
fn partition_cells(partition: &PartitionSummary, is_narrow: bool) -> Vec<String> {
    let number = |value: u64, width_max: usize| {
        if is_narrow { text_fit::abbreviate_count(value, width_max) } else { value.to_string() }
    };
    let count = |value: u64, width_max: usize| match format_with_commas(value) {
        text if is_narrow && text.len() > width_max => text_fit::abbreviate_count(value, width_max),
        text => text,
    };
    let rate = |rate: Option<f64>, width_max: usize| match rate {
        #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "rates are not negative")]
        Some(rate) if rate >= 10.0 => count(rate.round() as u64, width_max),
        rate => format_rate(rate),
    };
    let oldest = match partition.oldest_overdue_age.map_or_else(|| "-".to_owned(), format_age) {
        text if is_narrow && text.len() > 6 => text.split(' ').next().unwrap_or_default().to_owned(),
        text => text,
    };
    let health = match &partition.health {
        PartitionHealth::TimeStopped(_) if is_narrow => "TIME HELD".to_owned(),
        health => escape_controls(&health.label()),
    };
    let answered = partition.health != PartitionHealth::Unknown;
    vec![
        partition.partition.to_string(),
        question_mark_unless_known(
            answered,
            if partition.leader_node_id == 0 { "-".into() } else { partition.leader_node_id.to_string() },
        ),
        question_mark_unless_known(answered, number(partition.term, 4)),
        question_mark_unless_known(answered, number(partition.applied_index, 7)),
        question_mark_unless_known(partition.is_from_leader, number(partition.follower_lag_entries, 4)),
        question_mark_unless_known(partition.has_current_counts, count(partition.unfired, 7)),
        question_mark_unless_known(partition.has_current_counts, count(partition.fired_unfinished, 7)),
        question_mark_unless_known(partition.is_from_leader, oldest),
        question_mark_unless_known(partition.is_from_leader, count(partition.in_flight, 4)),
        question_mark_unless_known(partition.has_current_counts, rate(partition.fired_per_s, 7)),
        question_mark_unless_known(partition.has_current_counts, rate(partition.completed_per_s, 6)),
        health,
    ]
}

fn executor_lines<'a>(snapshot: &ClusterSnapshot, style: &Styles, area: Rect) -> Vec<Line<'a>> {
    if snapshot.executors.is_empty() {
        let text = if snapshot.all_leaders_responded() { "no executor is connected" } else { "executors are unknown" };
        return vec![Line::from(""), Line::styled(text, style.faint())];
    }
    let width = usize::from(area.width);
    let rows: Vec<Vec<String>> = snapshot
        .executors
        .iter()
        .map(|executor| {
            let topics: Vec<&str> = executor.topics.iter().map(String::as_str).collect();
            vec![
                truncate_to_width(&escape_controls(&executor.executor), (width / 3).min(32)),
                executor.partition_count.to_string(),
                format_with_commas(executor.in_flight),
                format_with_commas(executor.credit),
                escape_controls(&topics.join(",")),
            ]
        })
        .collect();
    let mut lines = vec![Line::from("")];
    let table = align_table(&["EXECUTOR", "PARTITIONS", "IN FLIGHT", "CREDIT", "TOPICS"], &rows, "  ");
    lines.extend(highlight_table(table.iter().map(|line| truncate_to_width(line, width)).collect(), style, |_| false));
    let room = usize::from(area.height);
    if lines.len() > room {
        let more = (lines.len() - room + 1).min(snapshot.executors.len());
        lines.truncate(room.saturating_sub(1));
        lines.push(Line::styled(format!("and {more} more"), style.faint()));
    }
    lines
}

/// Lays out a table. Cells are right-aligned, except in the last column and the column of executor names.
fn align_table(header: &[&str], rows: &[Vec<String>], gap: &str) -> Vec<String> {
    let last = header.len() - 1;
    let width = |column: usize| {
        let cells = rows.iter().map(|row| row[column].width());
        cells.max().unwrap_or(0).max(header[column].width())
    };
    let widths: Vec<usize> = (0..header.len()).map(width).collect();
    let is_left_aligned = |column: usize| column == last || (column == 0 && header[0] == "EXECUTOR");
    let line = |cells: &mut dyn Iterator<Item = &str>| {
        let mut text = String::new();
        for (column, cell) in cells.enumerate() {
            let pad = " ".repeat(widths[column].saturating_sub(cell.width()));
            if column > 0 {
                text.push_str(gap);
            }
            match is_left_aligned(column) {
                true if column == last => text.push_str(cell),
                true => text.extend([cell, &pad]),
                false => text.extend([&pad, cell]),
            }
        }
        text
    };
    let mut lines = vec![line(&mut header.iter().copied())];
    lines.extend(rows.iter().map(|row| line(&mut row.iter().map(String::as_str))));
    lines
}

/// Highlights the header of a table, and the rows that show a problem.
fn highlight_table<'a>(table: Vec<String>, style: &Styles, has_problem: impl Fn(usize) -> bool) -> Vec<Line<'a>> {
    let line = |(index, text): (usize, String)| match index.checked_sub(1) {
        None => Line::styled(text, style.bold()),
        Some(row) if has_problem(row) => Line::styled(text, style.alarm()),
        Some(_) => Line::from(text),
    };
    table.into_iter().enumerate().map(line).collect()
}

fn footer<'a>(view: &View, scroll_position: &str, style: &Styles, width: usize) -> Line<'a> {
    let sort = format!("s sort: {}{}", view.sort.name(), if view.reversed { ", reversed" } else { "" });
    let full = format!("q quit  p pause  {sort}  f hour/day  ? help{scroll_position}");
    let text = if full.width() <= width { full } else { format!("q quit  {sort}  ? help{scroll_position}") };
    Line::styled(text, style.faint())
}

fn draw_help(frame: &mut Frame<'_>, area: Rect) {
    let width = 68.min(area.width);
    let height = u16::try_from(HELP.lines().count() + 2).unwrap_or(u16::MAX).min(area.height);
    let popup = Rect::new((area.width - width) / 2, (area.height - height) / 2, width, height);
    frame.render_widget(Clear, popup);
    frame.render_widget(Paragraph::new(HELP).block(Block::bordered().title(" keys and terms ")), popup);
}

/// Formats an upper bound of lateness. `None` means above the histogram's last bucket.
fn format_upper_bound(bound: Option<Duration>) -> String {
    bound.map_or_else(|| "> 10m".into(), |bound| format!("≤ {}", duration::format(bound)))
}

/// Formats a duration compactly. From one second on, milliseconds are dropped.
fn format_age(length: Duration) -> String {
    duration::format(timestamp::drop_millis(length))
}

fn format_rate(rate: Option<f64>) -> String {
    match rate {
        None => "-".into(),
        Some(rate) if rate < 10.0 && rate > 0.0 => format!("{rate:.1}"),
        #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "rates are not negative")]
        Some(rate) => format_with_commas(rate.round() as u64),
    }
}

#[cfg(test)]
mod tests;
