//! The texts that the cells of a workbook refer to by number. Each is stored once, however many cells use it.

use super::budget::FileReadBudget;
use super::row::trim_or_empty_if_invisible;
use crate::message::LocalizedMessage;

/// Small blocks keep the memory close to the size of the texts. One buffer would double when it grows.
const BLOCK_BYTES: usize = 64 << 10;

#[derive(Debug, Default, PartialEq, Eq)]
pub struct SharedTexts {
    blocks: Vec<Block>,
    count: usize,
}

#[derive(Debug, Default, PartialEq, Eq)]
struct Block {
    /// The number of its first text.
    first_text_number: usize,
    text: String,
    /// The offset in `text` at which each text ends.
    ends: Vec<u32>,
}

impl SharedTexts {
    /// Adds the text with the next number. Fails with a message for the user if the file's memory budget is used up.
    pub fn push(&mut self, text: &str, budget: &FileReadBudget) -> Result<(), LocalizedMessage> {
        let text = trim_or_empty_if_invisible(text);
        budget.charge_memory(text.len() + size_of::<u32>())?;
        let has_room = |block: &&mut Block| block.text.len() + size_of_val(&block.ends[..]) + text.len() < BLOCK_BYTES;
        if let Some(block) = self.blocks.last_mut().filter(has_room) {
            block.text.push_str(text);
            block.ends.push(block.text.len() as u32);
        } else {
            if let Some(full) = self.blocks.last_mut() {
                full.text.shrink_to_fit();
                full.ends.shrink_to_fit();
            }
            self.blocks.push(Block {
                first_text_number: self.count,
                text: text.to_owned(),
                ends: vec![text.len() as u32],
            });
        }
        self.count += 1;
        Ok(())
    }

    pub fn get(&self, number: u32) -> Option<&str> {
        let number = number as usize;
        let block =
            &self.blocks[self.blocks.partition_point(|block| block.first_text_number <= number).checked_sub(1)?];
        let index_in_block = number - block.first_text_number;
        let end = *block.ends.get(index_in_block)?;
        let start = index_in_block.checked_sub(1).map_or(0, |previous| block.ends[previous]);
        Some(&block.text[start as usize..end as usize])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_are_found_in_every_block() {
        let all: Vec<String> = (0..300).map(|number| "가".repeat(number * number % 1_009 * (number % 31))).collect();
        let mut texts = SharedTexts::default();
        let budget = FileReadBudget::with_memory_mib(16);
        assert_eq!(texts.get(0), None);
        all.iter().try_for_each(|text| texts.push(text, &budget)).expect("within the budget");
        assert!(texts.blocks.len() > 10);
        assert!((0..).map_while(|number| texts.get(number)).eq(&all));
    }
}
