//! Number formatting shared by the programs of this workspace. It is not part of the client's API.

pub use input::number::format_with_commas;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amounts_have_thousands_separators() {
        for (amount, text) in [(0, "0"), (999, "999"), (4_500, "4,500"), (123_456, "123,456"), (1_234_567, "1,234,567")]
        {
            assert_eq!(format_with_commas(amount), text);
        }
        assert_eq!(format_with_commas(u64::MAX), "18,446,744,073,709,551,615");
    }
}
