//! A provider's list of payments, as a CSV file.

use std::collections::BTreeMap;

use csv::StringRecord;

/// Names of columns, in lower case and without spaces or punctuation.
const ORDER: &[&str] = &["orderid", "주문번호"];
const CAPTURED: &[&str] = &["capturedwon", "totalamount", "결제금액", "결제액"];
const REFUNDED: &[&str] = &["refundedwon", "cancelamount", "취소금액", "취소액"];
const BALANCE: &[&str] = &["balanceamount", "잔액"];
const STATUS: &[&str] = &["status"];
/// States of Toss Payments in which an amount was asked for and not taken.
const NOT_CAPTURED: [&str; 5] = ["READY", "IN_PROGRESS", "WAITING_FOR_DEPOSIT", "ABORTED", "EXPIRED"];

/// In won.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Amounts {
    pub captured: u64,
    pub refunded: u64,
}

/// The amounts by order id. Rows of one order are added up.
pub fn parse(text: &str) -> Result<BTreeMap<String, Amounts>, String> {
    let first = text.trim_start().lines().next().unwrap_or_default();
    let delimiter = ['\t', ';', ','].into_iter().max_by_key(|one| first.matches(*one).count()).unwrap_or(',');
    let mut reader =
        csv::ReaderBuilder::new().delimiter(delimiter as u8).trim(csv::Trim::All).from_reader(text.as_bytes());
    let header = reader.headers().map_err(|error| error.to_string())?.clone();
    let column = |names: &[&str]| {
        let plain = |name: &str| input::text::plain(name).to_lowercase().replace(|c: char| !c.is_alphanumeric(), "");
        header.iter().position(|name| names.contains(&plain(name).as_str()))
    };
    let missing = |name: &str| format!("line 1: expected a column {name}");
    let order = column(ORDER).ok_or_else(|| missing("order_id"))?;
    let captured = column(CAPTURED).ok_or_else(|| missing("captured_won"))?;
    let back = column(REFUNDED).or(column(BALANCE)).ok_or_else(|| missing("refunded_won"))?;
    let (is_balance, status) = (column(REFUNDED).is_none(), column(STATUS));

    let amounts = |row: &StringRecord| {
        // Spreadsheets show refunds with a minus.
        let won = |at: usize| match if at == back { row[at].trim_start_matches('-') } else { &row[at] } {
            "" | "-" => Ok(0),
            text => crate::money::parse(text).map_err(|expected| format!("{}: {expected}, got {text:?}", &header[at])),
        };
        if status.is_some_and(|at| NOT_CAPTURED.contains(&row[at].to_uppercase().as_str())) {
            return Ok::<_, String>(Amounts::default());
        }
        let (captured, back) = (won(captured)?, won(back)?);
        Ok(Amounts { captured, refunded: if is_balance { captured.saturating_sub(back) } else { back } })
    };
    let mut payments = BTreeMap::<String, Amounts>::new();
    for (line, row) in (2..).zip(reader.records()) {
        let row = row.map_err(|error| error.to_string())?;
        if row.iter().all(str::is_empty) {
            continue;
        }
        let id = input::text::plain(&row[order]);
        if !(1..=128).contains(&id.len()) || !id.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(format!(
                "line {line}: {}: expected the id of a gift or SALE=ORDER, got {id:?}",
                &header[order]
            ));
        }
        let found = amounts(&row).map_err(|error| format!("line {line}: {error}"))?;
        let sum = payments.entry(id).or_default();
        *sum = Amounts {
            captured: sum.captured.saturating_add(found.captured),
            refunded: sum.refunded.saturating_add(found.refunded),
        };
    }
    Ok(payments)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_are_read_as_spreadsheets_save_them() {
        for text in [
            "order_id,captured_won,refunded_won\ng,4500,500\n,,\n",
            "주문 번호\t결제금액\t취소금액\r\ng\t4,500원\t\r\ng\t\t-500\r\n",
            "status;orderId;totalAmount;balanceAmount\nABORTED;g;4500;4500\nPARTIAL_CANCELED;g;4500;4000",
        ] {
            assert_eq!(
                parse(text),
                Ok([("g".to_owned(), Amounts { captured: 4_500, refunded: 500 })].into()),
                "{text}"
            );
        }
    }

    #[test]
    fn an_error_names_line_and_column() {
        for (text, error) in [
            ("", "line 1: expected a column order_id"),
            ("order_id,captured_won\ng,1", "line 1: expected a column refunded_won"),
            ("order_id,captured_won,refunded_won\ng,much,0", "line 2: captured_won: expected whole won"),
            ("order_id,captured_won,refunded_won\ng,1,0\n합계,1,0", "line 3: order_id: expected the id"),
        ] {
            assert!(parse(text).unwrap_err().starts_with(error), "{text}");
        }
    }
}
