//! The bar code and the QR code of a voucher, as SVG paths.
//!
//! A **module** is the smallest unit of a symbol: a square of a QR code, or the width of the thinnest bar.

use barcoders::sym::code128::Code128;
use qrcode::{Color, EcLevel, QrCode};

/// The quiet zones, in modules, around a QR code (ISO/IEC 18004) and at the ends of a Code 128 (ISO/IEC 15417).
const QR_QUIET_ZONE: usize = 4;
const BARS_QUIET_ZONE: usize = 10;

/// The bar code and the QR code of one voucher code.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Barcodes {
    pub bars: SvgDrawing,
    pub qr: SvgDrawing,
}

/// An SVG path of the dark modules, each one unit wide, and the size of its view box. `path` contains no user input.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct SvgDrawing {
    pub width: usize,
    pub height: usize,
    pub path: String,
}

impl Barcodes {
    /// Draws both symbols for a voucher's code, `number`, which may also have letters. Fails if one cannot encode it,
    /// which does not happen for a validated code.
    pub(crate) fn draw(number: &str, digits_only: bool) -> Result<Self, String> {
        Ok(Self { bars: draw_code128(number, digits_only)?, qr: draw_qr(number)? })
    }
}

fn draw_code128(number: &str, digits_only: bool) -> Result<SvgDrawing, String> {
    let code = Code128::new(with_character_set_markers(number, digits_only)).map_err(|error| error.to_string())?;
    let modules: Vec<bool> = code.encode().into_iter().map(|module| module == 1).collect();
    let height = 1;
    Ok(SvgDrawing { width: modules.len() + 2 * BARS_QUIET_ZONE, height, path: draw_row(&modules, BARS_QUIET_ZONE, 0) })
}

/// Selects the Code 128 character sets. Set C (Ć) encodes two digits per symbol. Set B (Ɓ) encodes everything else,
/// including a final odd digit.
fn with_character_set_markers(number: &str, digits_only: bool) -> String {
    if !digits_only {
        return format!("\u{181}{number}");
    }
    let (pairs, last) = number.split_at(number.len() & !1);
    if last.is_empty() { format!("\u{106}{pairs}") } else { format!("\u{106}{pairs}\u{181}{last}") }
}

/// Draws a QR code at error correction level M, which tolerates about 15 % damage or glare.
pub(crate) fn draw_qr(number: &str) -> Result<SvgDrawing, String> {
    let code = QrCode::with_error_correction_level(number, EcLevel::M).map_err(|error| error.to_string())?;
    let width = code.width();
    let dark: Vec<bool> = code.to_colors().into_iter().map(|color| color == Color::Dark).collect();
    let rows = dark.chunks(width).enumerate();
    let path = rows.map(|(row, modules)| draw_row(modules, QR_QUIET_ZONE, row + QR_QUIET_ZONE)).collect();
    Ok(SvgDrawing { width: width + 2 * QR_QUIET_ZONE, height: width + 2 * QR_QUIET_ZONE, path })
}

/// Draws one rectangle for each run of dark modules in a row.
fn draw_row(modules: &[bool], x: usize, y: usize) -> String {
    let mut path = String::new();
    let mut offset = 0;
    for run in modules.chunk_by(|left, right| left == right) {
        if run[0] {
            path.push_str(&format!("M{} {y}h{n}v1h-{n}z", x + offset, n = run.len()));
        }
        offset += run.len();
    }
    path
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the widths of the bars and spaces in a drawing.
    fn widths(drawing: &SvgDrawing) -> String {
        let mut end = BARS_QUIET_ZONE;
        let mut widths = String::new();
        for bar in drawing.path.split('M').skip(1) {
            let (x, rest) = bar.split_once(' ').unwrap();
            let x: usize = x.parse().unwrap();
            let width: usize = rest[2..rest.find('v').unwrap()].parse().unwrap();
            if x > end {
                widths.push_str(&(x - end).to_string());
            }
            widths.push_str(&width.to_string());
            end = x + width;
        }
        widths
    }

    /// The expected patterns are from table 1 of ISO/IEC 15417, not from the encoder under test.
    #[test]
    fn code_128_is_that_of_the_published_table() {
        // Start C 105, 12, 34, checksum (105 + 12 + 2·34) mod 103 = 82, stop.
        let expected = ["211232", "112232", "131123", "121241", "2331112"].concat();
        assert_eq!(widths(&draw_code128("1234", true).unwrap()), expected);
        // Start C 105, 12, Code B 100, "3" 19, checksum (105 + 12 + 2·100 + 3·19) mod 103 = 65, stop.
        let expected = ["211232", "112232", "114131", "221132", "121124", "2331112"].concat();
        assert_eq!(widths(&draw_code128("123", true).unwrap()), expected);
        // Start B 104, "P" 48, "J" 42, checksum (104 + 48 + 2·42) mod 103 = 30, stop.
        let expected = ["211214", "313121", "112133", "212123", "2331112"].concat();
        assert_eq!(widths(&draw_code128("PJ", false).unwrap()), expected);
    }

    #[test]
    fn digits_take_half_the_width() {
        let number = "1234567890123456";
        let (narrow, wide) = (draw_code128(number, true).unwrap().width, draw_code128(number, false).unwrap().width);
        // 11 modules a symbol; start, checksum and a stop of 13 around; quiet zones.
        assert_eq!((narrow, wide), (11 * 10 + 13 + 20, 11 * 18 + 13 + 20));
    }

    #[test]
    fn a_qr_code_has_its_three_corners_and_its_quiet_zone() {
        let drawing = draw_qr("1234567890123456").unwrap();
        assert_eq!((drawing.width, drawing.height), (21 + 8, 21 + 8));
        for corner in ["M4 4h7v1h-7z", "M18 4h7v1h-7z", "M4 24h7v1h-7z"] {
            assert!(drawing.path.contains(corner), "{corner} in {}", drawing.path);
        }
    }
}
