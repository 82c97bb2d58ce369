//! Derives readable colours from a seller's colour, by the contrast formula of WCAG 2.

type Rgb = [u8; 3];

const BLACK: Rgb = [0; 3];
const WHITE: Rgb = [255; 3];
/// The backgrounds in `waiting_room/style.css` that give accented text the least contrast: the CSS variable `--well` in
/// the light and the dark colour scheme.
const LIGHT_BACKGROUND: Rgb = [0xf2, 0xf3, 0xf6];
const DARK_BACKGROUND: Rgb = [0x2a, 0x2d, 0x36];
/// The contrast that level AA requires of small text.
const CONTRAST_MIN: f64 = 4.5;

/// Returns a CSS rule that defines the seller's colour, the colour of text on it, and an accent for each colour scheme.
pub(crate) fn css_variables(brand: Rgb) -> String {
    let colors = [
        ("brand", brand),
        ("on-brand", text_color_on(brand)),
        ("accent-light", readable_accent(brand, LIGHT_BACKGROUND)),
        ("accent-dark", readable_accent(brand, DARK_BACKGROUND)),
    ];
    let declarations = colors.map(|(name, [red, green, blue])| format!("--{name}:#{red:02x}{green:02x}{blue:02x}"));
    format!(":root{{{}}}", declarations.join(";"))
}

/// Returns black or white. One of them has a contrast of at least 4.58 on any background.
fn text_color_on(background: Rgb) -> Rgb {
    if contrast(WHITE, background) >= contrast(BLACK, background) { WHITE } else { BLACK }
}

/// Darkens or lightens `brand` just enough to be readable on `background`.
fn readable_accent(brand: Rgb, background: Rgb) -> Rgb {
    let black_or_white = text_color_on(background);
    let mix = |percent: u32| -> Rgb {
        std::array::from_fn(|channel| {
            ((u32::from(brand[channel]) * (100 - percent) + u32::from(black_or_white[channel]) * percent) / 100) as u8
        })
    };
    (0..100).map(mix).find(|color| contrast(*color, background) >= CONTRAST_MIN).unwrap_or(black_or_white)
}

fn contrast(one: Rgb, other: Rgb) -> f64 {
    let one = luminance(one) + 0.05;
    let other = luminance(other) + 0.05;
    one.max(other) / one.min(other)
}

fn luminance(color: Rgb) -> f64 {
    let [red, green, blue] = color.map(|channel| {
        let value = f64::from(channel) / 255.0;
        if value <= 0.04045 { value / 12.92 } else { ((value + 0.055) / 1.055).powf(2.4) }
    });
    0.2126 * red + 0.7152 * green + 0.0722 * blue
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn contrast_matches_published_values() {
        assert!((contrast(BLACK, WHITE) - 21.0).abs() < 0.01);
        assert!((contrast([0x76; 3], WHITE) - 4.54).abs() < 0.01);
    }

    #[test]
    fn text_is_readable_with_any_colour() {
        for number in 0..16 * 16 * 16_u32 {
            let brand = [number >> 8, (number >> 4) & 15, number & 15].map(|digit| digit as u8 * 17);
            assert!(contrast(text_color_on(brand), brand) >= CONTRAST_MIN, "{brand:?}");
            for background in [LIGHT_BACKGROUND, DARK_BACKGROUND] {
                assert!(contrast(readable_accent(brand, background), background) >= CONTRAST_MIN, "{brand:?}");
            }
        }
    }

    #[test]
    fn a_readable_colour_is_not_changed() {
        assert_eq!(readable_accent([0x0b, 0x6b, 0x4f], LIGHT_BACKGROUND), [0x0b, 0x6b, 0x4f]);
    }
}
