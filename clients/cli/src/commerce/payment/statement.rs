//! A provider's list of payments or of transactions, as a file.

use std::collections::BTreeMap;

use csv::StringRecord;

use super::transactions::{self, Row};

/// Names of columns, in lower case and without spaces or punctuation.
const ORDER: &[&str] = &["orderid", "주문번호"];
const CAPTURED: &[&str] = &["capturedwon", "totalamount", "결제금액", "결제액"];
const REFUNDED: &[&str] = &["refundedwon", "cancelamount", "취소금액", "취소액"];
const BALANCE: &[&str] = &["balanceamount", "잔액"];
const STATUS: &[&str] = &["status"];
/// The states of Toss Payments in which a payment was requested but not captured.
pub const NOT_CAPTURED: [&str; 5] = ["READY", "IN_PROGRESS", "WAITING_FOR_DEPOSIT", "ABORTED", "EXPIRED"];

/// The amounts of one payment, in won.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Amounts {
    pub captured: u64,
    pub refunded: u64,
}

/// The information that a list has about one payment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Listed {
    /// The capture and all refunds.
    Whole(Amounts),
    /// Refunds of a payment that was captured before the list starts. `is_full` means that nothing is left of it.
    Refunds { won: u64, is_full: bool },
    /// A payment that is not in won and has not been refunded in full.
    OtherCurrency,
}

/// A provider's list.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Statement {
    /// The payments by order id.
    pub payments: BTreeMap<String, Listed>,
    /// Whether it is a list of transactions, which covers the whole merchant account.
    pub is_of_account: bool,
    /// Whether it ends with a full page, so that more pages probably exist.
    pub may_be_truncated: bool,
}

/// Reads transactions in JSON or CSV, or payments in CSV. Rows of one order are added up.
pub fn parse(text: &str) -> Result<Statement, String> {
    if text.trim_start().starts_with(['[', '{']) {
        return transactions::parse_json(text);
    }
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
    if let (None, Some(amount), Some(status)) = (column(CAPTURED), column(&["amount"]), column(STATUS)) {
        let (key, currency) = (column(&["transactionkey"]), column(&["currency"]));
        let mut rows = Vec::new();
        for_each_row(&mut reader, &header, order, |order_id, row| {
            let is_won = currency.is_none_or(|at| row[at].eq_ignore_ascii_case("KRW"));
            let won = is_won.then(|| amount_of(&header[amount], row[amount].trim_start_matches('-'))).transpose()?;
            let key = key.map_or("", |at| &row[at]).to_owned();
            rows.push(Row { key, order_id, status: row[status].to_uppercase(), won });
            Ok(())
        })?;
        return transactions::add_up(rows);
    }
    let captured = column(CAPTURED).ok_or_else(|| missing("captured_won"))?;
    let back = column(REFUNDED).or(column(BALANCE)).ok_or_else(|| missing("refunded_won"))?;
    let (is_balance, status) = (column(REFUNDED).is_none(), column(STATUS));

    let amounts = |row: &StringRecord| {
        // Spreadsheets show refunds with a minus.
        let won = |at: usize| match if at == back { row[at].trim_start_matches('-') } else { &row[at] } {
            "" | "-" => Ok(0),
            text => amount_of(&header[at], text),
        };
        if status.is_some_and(|at| NOT_CAPTURED.contains(&row[at].to_uppercase().as_str())) {
            return Ok::<_, String>(Amounts::default());
        }
        let (captured, back) = (won(captured)?, won(back)?);
        Ok(Amounts { captured, refunded: if is_balance { captured.saturating_sub(back) } else { back } })
    };
    let mut payments = BTreeMap::<String, Amounts>::new();
    for_each_row(&mut reader, &header, order, |id, row| {
        let found = amounts(row)?;
        let sum = payments.entry(id).or_default();
        *sum = Amounts {
            captured: sum.captured.saturating_add(found.captured),
            refunded: sum.refunded.saturating_add(found.refunded),
        };
        Ok(())
    })?;
    let payments = payments.into_iter().map(|(id, amounts)| (id, Listed::Whole(amounts))).collect();
    Ok(Statement { payments, ..Statement::default() })
}

/// Calls `read` with the order id and the cells of each row that is not empty. Errors name the line.
fn for_each_row(
    reader: &mut csv::Reader<&[u8]>,
    header: &StringRecord,
    order: usize,
    mut read: impl FnMut(String, &StringRecord) -> Result<(), String>,
) -> Result<(), String> {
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
        read(id, &row).map_err(|error| format!("line {line}: {error}"))?;
    }
    Ok(())
}

fn amount_of(column: &str, text: &str) -> Result<u64, String> {
    crate::common::money::parse(text).map_err(|expected| format!("{column}: {expected}, got {text:?}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_are_read_as_spreadsheets_save_them() {
        for text in [
            "order_id,captured_won,refunded_won\ng,4500,500\n,,\n",
            "주문 번호\t결제금액\t취소금액\r\ng\t4,500원\t\r\ng\t\t-500\r\n",
            "orderId,status,amount\ng,DONE,4500\ng,PARTIAL_CANCELED,200\ng,PARTIAL_CANCELED,-300",
            "transactionKey,orderId,status,amount\nt,g,DONE,4500\nt,g,DONE,4500\nu,g,PARTIAL_CANCELED,500",
            "status;orderId;totalAmount;balanceAmount\nABORTED;g;4500;4500\nPARTIAL_CANCELED;g;4500;4000",
        ] {
            assert_eq!(
                parse(text).map(|statement| statement.payments),
                Ok([("g".to_owned(), Listed::Whole(Amounts { captured: 4_500, refunded: 500 }))].into()),
                "{text}"
            );
        }
    }

    #[test]
    fn an_error_names_line_and_column() {
        for (text, error) in [
            ("", "line 1: expected a column order_id"),
            ("order_id,captured_won\ng,1", "line 1: expected a column refunded_won"),
            ("orderId,status,amount\ng,DONE,", "line 2: amount: expected whole won"),
            ("orderId,status,amount\ng,PAID,1", "the order \"g\" has a transaction of the unknown status"),
            (r#"{"code": "UNAUTHORIZED_KEY"}"#, "expected lists of transactions"),
            ("order_id,captured_won,refunded_won\ng,much,0", "line 2: captured_won: expected whole won"),
            ("order_id,captured_won,refunded_won\ng,1,0\n합계,1,0", "line 3: order_id: expected the id"),
        ] {
            assert!(parse(text).unwrap_err().starts_with(error), "{text}");
        }
    }
}
