//! Reads a statement: a provider's list of payments or of transactions, as a file.
//!
//! A row of a payment has its captured amount, and its refunded or remaining amount. A transaction is a single capture
//! or refund, so several of them make up one payment.

use std::collections::BTreeMap;

use tables::spreadsheet::{Field, ReadOptions, RowByField, Table, normalize_header};

use super::transactions::{self, TransactionRow};

pub const FILE_MIB_MAX: u64 = 1_024;
/// The states of Toss Payments in which a payment was requested but not captured.
pub const NOT_CAPTURED_STATUSES: [&str; 5] = ["READY", "IN_PROGRESS", "WAITING_FOR_DEPOSIT", "ABORTED", "EXPIRED"];

/// The amounts of one payment, in won.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Amounts {
    pub captured: u64,
    pub refunded: u64,
}

/// The information that a list has about one payment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ListedPayment {
    /// The capture and all refunds.
    FullHistory(Amounts),
    /// Refunds of a payment that was captured before the list starts. `is_fully_refunded` means that nothing is left of
    /// it.
    RefundsOnly { won: u64, is_fully_refunded: bool },
    /// A payment that is not in won and has not been refunded in full.
    OtherCurrency,
}

/// A provider's list.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Statement {
    /// The payments by order id.
    pub payments: BTreeMap<String, ListedPayment>,
    /// Whether it is a list of transactions, which covers the whole merchant account.
    pub covers_whole_merchant_account: bool,
    /// Whether it ends with a full page, so that more pages probably exist.
    pub may_be_truncated: bool,
    /// The parts of the file that were not read.
    pub warnings: Vec<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum StatementField {
    OrderId,
    Captured,
    Refunded,
    Balance,
    Status,
    Amount,
    TransactionKey,
    Currency,
}

impl Field for StatementField {
    const HEADERS: &'static [(StatementField, &'static [&'static str])] = &[
        (StatementField::OrderId, &["order_id", "주문번호"]),
        (StatementField::Captured, &["captured_won", "totalAmount", "결제금액", "결제액"]),
        (StatementField::Refunded, &["refunded_won", "cancelAmount", "취소금액", "취소액"]),
        (StatementField::Balance, &["balanceAmount", "잔액"]),
        (StatementField::Status, &["status"]),
        (StatementField::Amount, &["amount"]),
        (StatementField::TransactionKey, &["transactionKey"]),
        (StatementField::Currency, &["currency"]),
    ];
    const ROWS_MAX: usize = 5_000_000;
}

/// Reads transactions as JSON or a table, or a table of payments. Rows of one order are added up.
pub fn parse(bytes: &[u8], sheet: Option<&str>) -> Result<Statement, String> {
    let json = input::file::decode_text(bytes).ok().filter(|text| text.trim_start().starts_with(['[', '{']));
    let json_error = match json.map(|text| transactions::parse_json(&text)) {
        Some(Ok(statement)) => return Ok(statement),
        result => result.and_then(Result::err),
    };
    // The title of a table may start with a bracket too.
    let table = Table::<StatementField>::from_bytes(bytes, &ReadOptions::for_sheet(sheet)).map_err(String::from);
    let table = table.and_then(|table| table.require_columns(&[StatementField::OrderId]).map(|()| table));
    let table = table.map_err(|error| json_error.unwrap_or(error))?;

    let has_column = |field| table.columns.for_field(field).is_some();
    let refund_field = if has_column(StatementField::Balance) && !has_column(StatementField::Refunded) {
        StatementField::Balance
    } else {
        StatementField::Refunded
    };
    let (amount_fields, other_fields, statement) = if !has_column(StatementField::Captured)
        && has_column(StatementField::Amount)
        && has_column(StatementField::Status)
    {
        (
            vec![StatementField::Amount],
            vec![StatementField::TransactionKey, StatementField::Currency],
            read_transactions(&table)?,
        )
    } else {
        table.require_columns(&[StatementField::Captured, refund_field])?;
        (vec![StatementField::Captured, refund_field], Vec::new(), read_payments(&table, refund_field)?)
    };
    // A remark in a header may name another unit, as in `amount (USD)`.
    for column in amount_fields
        .iter()
        .filter_map(|field| table.columns.for_field(*field))
        .filter(|column| column.has_bracketed_note)
    {
        let note = normalize_header(column.header.split_once(['(', '[']).unwrap_or_default().1);
        if !["원", "won", "krw"].contains(&note.as_str()) {
            return Err(format!("expected amounts in won, got the header {:?}: remove its remark", column.header));
        }
    }
    let used_fields = [vec![StatementField::OrderId, StatementField::Status], amount_fields, other_fields].concat();
    let warnings =
        table.warnings_given_used_columns(|column| column.field.is_some_and(|field| used_fields.contains(&field)));
    Ok(Statement { warnings, ..statement })
}

fn read_transactions(table: &Table<StatementField>) -> Result<Statement, String> {
    let rows = table.parse_rows(|row| {
        let is_won = table.columns.for_field(StatementField::Currency).is_none()
            || field_text(&row, StatementField::Currency)?.eq_ignore_ascii_case("KRW");
        Ok(TransactionRow {
            order_id: order_id(&row)?,
            transaction_key: field_text(&row, StatementField::TransactionKey)?.to_owned(),
            status: field_text(&row, StatementField::Status)?.to_uppercase(),
            won: is_won.then(|| parse_won(&row, StatementField::Amount)).transpose()?,
        })
    })?;
    transactions::sum_by_order(rows)
}

/// `refund_field` is the column of the refunded or the remaining amount.
fn read_payments(table: &Table<StatementField>, refund_field: StatementField) -> Result<Statement, String> {
    let mut payments = BTreeMap::<String, Amounts>::new();
    table.parse_rows(|row| {
        let sum = payments.entry(order_id(&row)?).or_default();
        if NOT_CAPTURED_STATUSES.contains(&field_text(&row, StatementField::Status)?.to_uppercase().as_str()) {
            return Ok(());
        }
        let won = |field| if matches!(field_text(&row, field)?, "" | "-") { Ok(0) } else { parse_won(&row, field) };
        let captured = won(StatementField::Captured)?;
        let refunded_or_balance = won(refund_field)?;
        let refunded = if refund_field == StatementField::Balance {
            captured.saturating_sub(refunded_or_balance)
        } else {
            refunded_or_balance
        };
        sum.captured = sum.captured.saturating_add(captured);
        sum.refunded = sum.refunded.saturating_add(refunded);
        Ok(())
    })?;
    let payments = payments.into_iter().map(|(id, amounts)| (id, ListedPayment::FullHistory(amounts))).collect();
    Ok(Statement { payments, ..Statement::default() })
}

/// Returns the text of a field. Fails if the row ends before it, because a truncated row would otherwise look like a
/// payment without a refund.
fn field_text<'a>(row: &RowByField<'a, StatementField>, field: StatementField) -> Result<&'a str, String> {
    if row.csv_line_ends_before(field) { Err("it has fewer cells than the header".to_owned()) } else { row.text(field) }
}

fn order_id(row: &RowByField<'_, StatementField>) -> Result<String, String> {
    let is_id = |id: &String| (1..=128).contains(&id.len()) && id.bytes().all(|byte| byte.is_ascii_graphic());
    row.parse_field(StatementField::OrderId, "the id of a gift or SALE=ORDER", |id| {
        Some(input::text::fold_lookalikes_and_trim(id)).filter(is_id)
    })
}

fn parse_won(row: &RowByField<'_, StatementField>, field: StatementField) -> Result<u64, String> {
    // An amount that is merged over several rows counts once.
    if row.continues_merged_cell(field) {
        return Ok(0);
    }
    // Spreadsheets show refunds with a minus.
    row.parse_field(field, "whole won, such as 4500 or 4,500", |text| {
        let text = if field == StatementField::Captured { text } else { text.trim_start_matches('-') };
        input::number::parse_won(&tables::spreadsheet::cell::expand_scientific_notation(text))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_are_read_as_spreadsheets_save_them() {
        for text in [
            "order_id,captured_won,refunded_won\ng,4500,500\n,,\n",
            "주문 번호\t결제금액\t취소금액\r\ng\t4,500원\t\r\ng\t\t-500\r\n",
            "[3월 정산]\n주문번호,결제금액(원),취소금액(원)\ng,4.500E+03,-5.00E+02",
            "<table><tr><td>주문번호<td>결제금액<td>취소금액<tr><td rowspan=2>g<td rowspan=2>4,500<td>200<tr><td>300</table>",
            "orderId,status,amount\ng,DONE,4500\ng,PARTIAL_CANCELED,200\ng,PARTIAL_CANCELED,-300",
            "transactionKey,orderId,status,amount\nt,g,DONE,4500\nt,g,DONE,4500\nu,g,PARTIAL_CANCELED,500",
            "status;orderId;totalAmount;balanceAmount\nABORTED;g;4500;4500\nPARTIAL_CANCELED;g;4500;4000",
        ] {
            assert_eq!(
                parse(text.as_bytes(), None).map(|statement| statement.payments),
                Ok([("g".to_owned(), ListedPayment::FullHistory(Amounts { captured: 4_500, refunded: 500 }))].into()),
                "{text}"
            );
        }
    }

    #[test]
    fn an_error_names_row_and_column() {
        for (text, error) in [
            ("", "it is empty"),
            ("id,won\ng,1", "expected a column order_id"),
            ("order_id,captured_won\ng,1", "expected a column refunded_won"),
            ("orderId,status,amount\ng,DONE,", "row 2: amount: expected whole won"),
            ("orderId,status,amount\ng,PAID,1", "the order \"g\" has a transaction of the unknown status"),
            (r#"{"code": "UNAUTHORIZED_KEY"}"#, "expected lists of transactions"),
            ("order_id,captured_won,refunded_won\ng,much,0", "row 2: captured_won: expected whole won"),
            ("order_id,captured_won,refunded_won\ng,1,0\n합계,1,0", "row 3: it holds sums"),
            ("order_id,captured_won,refunded_won\nTotal,1,0", "row 2: it holds sums"),
            ("order_id,captured_won,refunded_won\n주문,1,0", "row 2: order_id: expected the id"),
            ("order_id,captured_won,refunded_won\n2.02703E+15,1,0", "row 2: order_id: expected all digits"),
            ("order_id,captured_won,refunded_won\ng,1", "row 2: it has fewer cells"),
            ("order_id,결제금액(천원),refunded_won\ng,1,0", "expected amounts in won"),
        ] {
            let found = parse(text.as_bytes(), None).unwrap_err();
            assert!(found.starts_with(error), "{text}: {found}");
        }
    }
}
