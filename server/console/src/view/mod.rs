//! The blocks of which screens are made. Their templates escape every text.
//!
//! ```text
//! Page ─ Section ─ Block ─┬ Table, Facts ─ Cell
//!                         ├ Form ─ Field
//!                         ├ Notice ─ NoticeLine
//!                         └ Figures, Chart, Text, ...
//! ```

mod chart;
mod form;
mod json;
mod table;

use askama::Template;
pub use chart::{Bar, Chart};
pub use form::{Field, Form, Input};
use input::number::format_with_commas;
use json::Json;
pub use table::{CheckedRowsForm, Row, Table};

/// The number of rows on one page of a list.
pub const PAGE_SIZE: u32 = 50;

pub type ScreenResult = Result<Reply, node::error::Error>;

/// The result of a screen.
#[derive(Clone)]
pub enum Reply {
    Page(Page),
    /// A change was made. The browser goes to `url`, which shows the notice once.
    Redirect {
        url: String,
        notice: String,
    },
    Csv {
        file_name: String,
        content: bytes::Bytes,
    },
}

#[derive(Clone, Default)]
pub struct Page {
    pub title: String,
    /// Links that are shown as buttons.
    pub actions: Vec<Link>,
    pub sections: Vec<Section>,
    /// The URL from which the browser refreshes the page. Empty if the page does not refresh itself.
    pub refresh_url: String,
    /// Whether the page reports that the requested object does not exist.
    pub is_not_found: bool,
}

impl Page {
    pub fn new(title: impl Into<String>, sections: Vec<Section>) -> Page {
        Page { title: title.into(), sections, ..Page::default() }
    }

    pub fn actions(self, links: impl IntoIterator<Item = Option<Link>>) -> Page {
        Page { actions: links.into_iter().flatten().collect(), ..self }
    }

    /// Returns whether the page's object was not found, or it has tables and all are empty.
    pub fn has_no_result(&self) -> bool {
        let blocks = self.sections.iter().flat_map(|section| &section.blocks);
        let row_counts = blocks.filter_map(|block| match block {
            Block::Table(table) => Some(table.rows.len()),
            _ => None,
        });
        self.is_not_found || row_counts.max() == Some(0)
    }

    /// Returns the fields of the page's forms.
    pub fn fields(&self) -> impl Iterator<Item = &Field> {
        let forms = self.sections.iter().flat_map(|section| &section.blocks).filter_map(|block| match block {
            Block::Form(form) => Some(form),
            _ => None,
        });
        // `more` has a heading, and the rarely needed fields that are collapsed below it.
        forms.flat_map(|form| form.fields.iter().chain(form.more.iter().flat_map(|(_, fields)| fields)))
    }
}

impl From<Page> for Reply {
    fn from(page: Page) -> Reply {
        Reply::Page(page)
    }
}

/// A card with a heading.
#[derive(Clone, Default, Template)]
#[template(path = "section.html")]
pub struct Section {
    pub title: String,
    /// The text below the title.
    pub note: String,
    /// Links that are shown as buttons beside the title.
    pub actions: Vec<Link>,
    pub blocks: Vec<Block>,
    /// The id by which a page refresh matches the section with its new version. If it is empty, the title is used.
    pub refresh_id: &'static str,
    /// Whether its data could not be loaded.
    pub has_failed: bool,
    /// Whether the section is drawn without a frame, because its blocks have their own.
    pub is_bare: bool,
    pub is_narrow: bool,
    /// The section is the result of a form, and gets the focus.
    pub is_result: bool,
}

impl Section {
    pub fn new(title: impl Into<String>, blocks: Vec<Block>) -> Section {
        Section { title: title.into(), blocks, ..Section::default() }
    }

    pub fn note(self, note: impl Into<String>) -> Section {
        Section { note: note.into(), ..self }
    }

    pub fn actions(self, links: impl IntoIterator<Item = Option<Link>>) -> Section {
        Section { actions: links.into_iter().flatten().collect(), ..self }
    }

    pub fn refresh_id(self, id: &'static str) -> Section {
        Section { refresh_id: id, ..self }
    }

    pub fn without_border(self) -> Section {
        Section { is_bare: true, ..self }
    }
}

#[derive(Clone, Template)]
#[template(path = "block.html")]
pub enum Block {
    Text(String),
    /// Text that is shown character for character.
    Code(String),
    Notice(Notice),
    /// Large numbers, each with its name.
    Figures(Vec<Figure>),
    Json(Json),
    /// A list of names and their values.
    Facts(Vec<(String, Cell)>),
    /// A bar with its text. A `total` of 0 means that it is unknown.
    Progress {
        text: String,
        done: u64,
        total: u64,
    },
    Table(Table),
    Chart(Chart),
    Form(Form),
    Links(Vec<Link>),
    Tabs(Vec<ListTab>),
    /// A heading, and the blocks that are collapsed below it until it is clicked.
    Details(String, Vec<Block>),
    /// A button that submits the form of a screen again, to confirm a dry run.
    Resubmit {
        screen: &'static str,
        /// The token of the dry run, which is sent as the form parameter `checked`.
        checked: String,
        button: String,
    },
}

impl Block {
    /// Returns a list of names and values, without the empty ones.
    pub fn non_empty_facts<N: Into<String>>(facts: impl IntoIterator<Item = (N, Cell)>) -> Block {
        let is_empty =
            |cell: &Cell| matches!(cell, Cell::Text(text) | Cell::Id(text) | Cell::NoWrap(text) if text.is_empty());
        Block::Facts(
            facts.into_iter().filter(|(_, cell)| !is_empty(cell)).map(|(name, cell)| (name.into(), cell)).collect(),
        )
    }

    /// Returns a table. `label` names it for screen readers, and `empty_text` replaces it if it has no rows.
    pub fn table<const N: usize>(
        label: &'static str,
        headers: [&'static str; N],
        rows: impl IntoIterator<Item = impl Into<Row<N>>>,
        empty_text: &'static str,
    ) -> Block {
        let rows = rows.into_iter().map(Into::into).map(|Row(key, cells)| (key, cells.into())).collect();
        Block::Table(Table { label, headers: headers.into(), rows, empty: empty_text, selection: None })
    }

    pub fn figures(figures: impl IntoIterator<Item = Figure>) -> Block {
        Block::Figures(figures.into_iter().collect())
    }

    /// Returns a JSON document as a tree that folds, and any other text as it is.
    pub fn json_tree_or_text(text: &str) -> Block {
        Json::parse(text).map_or_else(|| Block::Code(text.to_owned()), Block::Json)
    }

    pub fn links(links: impl IntoIterator<Item = Option<Link>>) -> Block {
        Block::Links(links.into_iter().flatten().collect())
    }
}

/// One of the lists between which a screen switches.
#[derive(Clone)]
pub struct ListTab {
    pub link: Link,
    pub is_current: bool,
    /// The formatted length of the list, if it is known.
    pub count: Option<String>,
}

/// A large number with its name and a remark.
#[derive(Clone)]
pub struct Figure {
    name: String,
    value: String,
    remark: String,
    /// The URL of the items that it counts, or an empty text.
    href: String,
}

impl Figure {
    pub fn new(name: impl Into<String>, value: impl Into<String>) -> Figure {
        Figure { name: name.into(), value: value.into(), remark: String::new(), href: String::new() }
    }

    pub fn remark(self, remark: impl Into<String>) -> Figure {
        Figure { remark: remark.into(), ..self }
    }

    /// Makes the figure a link. The link's text is not used.
    pub fn link(self, link: Option<Link>) -> Figure {
        Figure { href: link.map(|link| link.href).unwrap_or_default(), ..self }
    }
}

#[derive(Clone, Template)]
#[template(path = "cell.html")]
pub enum Cell {
    Text(String),
    /// Text that is not wrapped.
    NoWrap(String),
    /// An identifier, which is shown as code.
    Id(String),
    Number(Tone, String),
    /// A number that links to the items that it counts.
    NumberLink(Link),
    Badge(Tone, String),
    /// A red badge, followed by a text.
    Flagged(String, String),
    Link(Link),
    /// Links in a line of text.
    Links(Vec<Link>),
    /// Links that are shown as buttons.
    Actions(Vec<Link>),
    /// A bar with its text.
    Progress {
        text: String,
        done: u64,
        total: u64,
    },
}

impl Cell {
    pub fn text(text: impl Into<String>) -> Cell {
        Cell::Text(text.into())
    }

    pub fn number(number: impl Into<u64>) -> Cell {
        Cell::Number(Tone::Plain, format_with_commas(number.into()))
    }

    /// Returns the buttons of a row. Screen readers add `row_name` to the text of each.
    pub fn row_action_buttons(row_name: &str, links: impl IntoIterator<Item = Option<Link>>) -> Cell {
        Cell::Actions(links.into_iter().flatten().map(|link| Link { subject: row_name.to_owned(), ..link }).collect())
    }

    fn class(&self) -> &'static str {
        match self {
            Cell::Number(..) | Cell::NumberLink(_) | Cell::Actions(_) => "right",
            Cell::Text(text) | Cell::Flagged(_, text) if text.len() > 30 => "long",
            Cell::Id(text) | Cell::Link(Link { text, .. }) if text.len() > 40 => "long",
            Cell::Links(_) => "long",
            _ => "",
        }
    }
}

#[derive(Clone, Default, Template)]
#[template(path = "link.html")]
pub struct Link {
    pub text: String,
    pub href: String,
    pub tone: Tone,
    /// A text that screen readers add to that of the link, such as the id of its row.
    pub subject: String,
    /// The name under which the target is saved, if it is a download.
    pub download: &'static str,
}

impl Link {
    pub fn new(text: impl Into<String>, href: String) -> Link {
        Link { text: text.into(), href, ..Link::default() }
    }

    pub fn styled_as_primary(self) -> Link {
        Link { tone: Tone::Info, ..self }
    }

    pub fn with_bad_tone(self) -> Link {
        Link { tone: Tone::Bad, ..self }
    }
}

#[derive(Clone, Template)]
#[template(path = "notice.html")]
pub struct Notice {
    pub tone: Tone,
    pub title: String,
    pub lines: Vec<NoticeLine>,
}

impl Notice {
    pub fn new(tone: Tone, title: impl Into<String>, lines: impl IntoIterator<Item = impl Into<NoticeLine>>) -> Notice {
        Notice { tone, title: title.into(), lines: lines.into_iter().map(Into::into).collect() }
    }
}

impl From<Notice> for Block {
    fn from(notice: Notice) -> Block {
        Block::Notice(notice)
    }
}

/// A statement in a notice, with what to do about it.
#[derive(Clone, Default)]
pub struct NoticeLine {
    pub text: String,
    /// A shell command or the API's own error text, which follows `text`.
    pub command: String,
    pub link: Option<Link>,
}

impl NoticeLine {
    pub fn new(text: String, link: Option<Link>) -> NoticeLine {
        NoticeLine { text, link, command: String::new() }
    }
}

impl From<String> for NoticeLine {
    fn from(text: String) -> NoticeLine {
        NoticeLine::new(text, None)
    }
}

/// The colour of a block. It never carries information that the text lacks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Tone {
    #[default]
    Plain,
    Muted,
    Info,
    Good,
    Warning,
    Bad,
}

impl Tone {
    pub fn class(&self) -> &'static str {
        ["plain", "muted", "info", "good", "warning", "bad"][*self as usize]
    }
}
