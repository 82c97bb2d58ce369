//! The seat map of an item: blocks of rows, and the names of seats.
//!
//! `A-3-12` is section A, row 3, seat 12. A block without rows has names like `A-12`, and one without a section `12`.
//! A section may have hyphens, as in `VIP-A-3-12`, but no number after one. So every name has only one meaning.

use std::ops::RangeInclusive;

/// Rows of equal length in one section.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SeatBlock {
    /// Empty: seats have only numbers.
    #[prost(string, tag = "1")]
    pub section: String,
    /// The number of rows; 0: seat names have no row.
    #[prost(uint32, tag = "2")]
    pub rows: u32,
    /// Seats are numbered from 1 in each row.
    #[prost(uint32, tag = "3")]
    pub seats_per_row: u32,
    /// The number of the first row; 0 without rows.
    #[prost(uint32, tag = "4")]
    pub first_row: u32,
}

/// A parsed seat name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SeatName<'a> {
    pub section: &'a str,
    /// 0 if the name has no row.
    pub row: u32,
    pub seat: u32,
}

impl SeatName<'_> {
    /// Parses a name. Only one spelling is accepted for each seat, because the name is its key.
    pub fn parse(name: &str) -> Option<SeatName<'_>> {
        let parse_number = |text: &str| text.parse().ok().filter(|_| !text.starts_with(['0', '+']));
        let Some((rest, seat)) = name.rsplit_once('-') else {
            return Some(SeatName { section: "", row: 0, seat: parse_number(name)? });
        };
        let (section, row) = match rest.rsplit_once('-') {
            Some((section, row)) if is_number(row) => (section, parse_number(row)?),
            _ => (rest, 0),
        };
        (!section.is_empty()).then_some(SeatName { section, row, seat: parse_number(seat)? })
    }
}

fn is_number(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit())
}

impl SeatBlock {
    /// Returns whether the section has several words, which needs feature level 3.
    pub(crate) fn has_multiword_section_name(&self) -> bool {
        self.section.contains([' ', '-'])
    }

    /// Returns whether the section is up to 16 characters of words, with one space or hyphen between two words.
    pub(crate) fn has_valid_section(&self) -> bool {
        // Not `is_alphanumeric`: its answers change with the version of Unicode, and replicas of two builds must agree.
        let is_letter = |letter: char| letter.is_ascii_alphanumeric() || matches!(letter, '_' | '가'..='힣');
        let is_word = |word: &str| !word.is_empty() && word.chars().all(is_letter);
        if self.section.is_empty() {
            return self.rows == 0;
        }
        self.section.chars().count() <= 16
            && self.section.split([' ', '-']).all(is_word)
            && !self.section.split('-').skip(1).any(is_number)
    }

    /// Returns the number of seats.
    pub fn seat_count(&self) -> u64 {
        u64::from(self.rows.max(1)) * u64::from(self.seats_per_row)
    }

    /// Returns the names of its seats, row by row.
    pub fn seat_names(&self) -> impl Iterator<Item = String> + '_ {
        self.row_numbers().flat_map(move |row| (1..=self.seats_per_row).map(move |seat| self.seat_name(row, seat)))
    }

    /// Returns the name of the first seat.
    pub(crate) fn first_seat_name(&self) -> String {
        self.seat_name(self.first_row, 1)
    }

    fn seat_name(&self, row: u32, seat: u32) -> String {
        match (self.section.as_str(), row) {
            ("", _) => seat.to_string(),
            (section, 0) => format!("{section}-{seat}"),
            (section, row) => format!("{section}-{row}-{seat}"),
        }
    }

    /// Returns the index of a seat in the block, counted row by row from 0.
    pub(crate) fn index_of(&self, name: SeatName<'_>) -> Option<usize> {
        let is_in_block =
            self.section == name.section && self.row_numbers().contains(&name.row) && name.seat <= self.seats_per_row;
        is_in_block.then(|| ((name.row - self.first_row) * self.seats_per_row + name.seat - 1) as usize)
    }

    /// Returns the number of rows that both blocks have.
    pub(crate) fn shared_row_count(&self, other: &SeatBlock) -> u32 {
        let last_row = *self.row_numbers().end().min(other.row_numbers().end());
        if self.section == other.section {
            (last_row + 1).saturating_sub(self.first_row.max(other.first_row))
        } else {
            0
        }
    }

    /// Returns whether `blocks`, which must share no rows, contain all seats of this block.
    pub(crate) fn is_within(&self, blocks: &[SeatBlock]) -> bool {
        let wide_enough = blocks.iter().filter(|block| block.seats_per_row >= self.seats_per_row);
        wide_enough.map(|block| block.shared_row_count(self)).sum::<u32>() == self.rows.max(1)
    }

    fn row_numbers(&self) -> RangeInclusive<u32> {
        self.first_row..=self.first_row + self.rows.saturating_sub(1)
    }
}
