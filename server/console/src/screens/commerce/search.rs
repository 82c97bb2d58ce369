//! Finds the gifts and orders for a text that a customer reads out to support staff. The text is tried as a code, as a
//! gift's *link* (the recipient's secret URL), as an id, and as a phone number or e-mail address.

use std::time::{Duration, Instant};

use commerce_rules::gifticon::{self, CodeError};
use node::concurrent::try_join_all;
use node::error::Error;
use proto::calls::Request;
use proto::gift::v1::{FindGiftsRequest, GetGiftRequest, Gift, SearchGiftsRequest};
use proto::sale::v1::{GetOrderRequest, GetVoucherRequest, ListOrdersRequest, ListVouchersRequest, Order};

use crate::calls::error_reason;
use crate::context::Cx;

/// The maximum number of gifts or orders that are read from one list.
const RESULTS_MAX: usize = 200;
/// The time after which a search starts no further page of a list.
const SEARCH_TIME_MAX: Duration = Duration::from_millis(600);
/// The length of the token at the end of a link.
const GIFT_LINK_TOKEN_CHARS: usize = 24;

#[derive(Default)]
pub struct SearchResults {
    pub gifts: Vec<Gift>,
    pub orders: Vec<Order>,
    /// If the text is the code of a voucher, the number of that voucher in the only order.
    pub matched_voucher: Option<u32>,
    /// A list had further pages, or the time ran out.
    pub is_partial: bool,
    /// The page token with which the search for a phone number or an e-mail address continues.
    pub next_page_token: String,
    /// Some results were found under another spelling of the id.
    pub has_similar_id_matches: bool,
    /// The text is a code or a link, which the result page must not show.
    pub is_search_text_secret: bool,
    /// The text has the shape of a code, but its check character is wrong.
    pub is_mistyped_code: bool,
}

impl SearchResults {
    pub fn is_empty(&self) -> bool {
        self.gifts.is_empty() && self.orders.is_empty()
    }

    /// Returns the id of each gift, and `SALE=ORDER` for each order.
    pub fn ids(&self) -> Vec<String> {
        let orders = self.orders.iter().map(|order| format!("{}={}", order.sale_id, order.id));
        self.gifts.iter().map(|gift| gift.id.clone()).chain(orders).collect()
    }

    fn merge(&mut self, other: SearchResults) {
        self.gifts.extend(other.gifts);
        self.orders.extend(other.orders);
        self.is_partial |= other.is_partial;
    }
}

/// Searches for a text. With a `page_token`, it only continues the search for a phone number or an e-mail address.
pub async fn find_gifts_and_orders(cx: &Cx, text: &str, page_token: &str) -> Result<SearchResults, Error> {
    let mut search = Search::new(cx, Instant::now() + SEARCH_TIME_MAX);
    if page_token.is_empty() {
        search.search_by_code_or_link(text).await?;
        if !search.results.is_empty() {
            return Ok(SearchResults { is_search_text_secret: true, ..search.results });
        }
        search.search_by_id(text).await?;
    }
    // Another spelling may be another customer's id, so it is only the second choice.
    if page_token.is_empty() && search.results.is_empty() {
        let deadline = search.deadline;
        let similar = alternative_spellings(text).into_iter().map(|id| async move {
            let mut other = Search::new(cx, deadline);
            other.search_by_id(&id).await.map(|()| other.results)
        });
        try_join_all(similar).await?.into_iter().for_each(|results| search.results.merge(results));
        search.results.has_similar_id_matches = !search.results.is_empty();
    }
    search.search_by_phone_or_email(text, page_token).await?;
    Ok(search.results)
}

struct Search<'a> {
    cx: &'a Cx,
    deadline: Instant,
    results: SearchResults,
}

impl<'a> Search<'a> {
    fn new(cx: &'a Cx, deadline: Instant) -> Search<'a> {
        Search { cx, deadline, results: SearchResults::default() }
    }

    /// Tries the text as the code of a gift or a voucher, and as a link.
    async fn search_by_code_or_link(&mut self, text: &str) -> Result<(), Error> {
        let links = link_tokens(text);
        let code = text.trim_start_matches(|c: char| !c.is_ascii_alphanumeric()).replace(['.', ','], "");
        let parsed = gifticon::parse(&input::text::fold_lookalikes_and_trim(&code));
        let is_code = parsed.is_ok();
        self.results.is_mistyped_code = parsed == Err(CodeError::WrongCheckCharacter);
        self.results.is_search_text_secret = is_code || text.contains('/') && !links.is_empty();
        let mut requests =
            Vec::from_iter(links.into_iter().map(|link| FindGiftsRequest { link, ..Default::default() }));
        if is_code {
            requests.push(FindGiftsRequest { code: code.clone(), ..Default::default() });
            let voucher = self.call_or_empty(GetVoucherRequest { code, ..Default::default() }).await?;
            self.add_order(&voucher.sale_id, &voucher.order_id).await?;
            self.results.matched_voucher = Some(voucher.number).filter(|number| *number > 0);
        }
        for request in requests {
            let gifts = self.call_or_empty(request).await?.gifts;
            self.results.gifts.extend(gifts);
        }
        Ok(())
    }

    async fn search_by_phone_or_email(&mut self, text: &str, start_page_token: &str) -> Result<(), Error> {
        // The parser for spreadsheet cells also accepts a Korean mobile number without its leading 0 or +.
        let request = match input::contact::normalize_phone_in_cell(text).filter(|phone| phone.len() > 8) {
            Some(phone) => FindGiftsRequest { phone, ..Default::default() },
            None if text.contains('@') => {
                let email = text.replace(' ', "").trim_matches(['.', ',', '"', '\'']).to_owned();
                FindGiftsRequest { email, ..Default::default() }
            }
            None => return Ok(()),
        };
        let request = |page_token, page_size| FindGiftsRequest { page_token, page_size, ..request.clone() };
        let (gifts, next_token) =
            self.read_pages(start_page_token, request, |page| (page.gifts, page.next_page_token)).await?;
        self.results.gifts.extend(gifts);
        self.results.next_page_token = next_token;
        Ok(())
    }

    /// Tries the text as the id of a gift, an order, a payment or a user. A payment has the id of its gift, or
    /// `SALE=ORDER`.
    async fn search_by_id(&mut self, id: &str) -> Result<(), Error> {
        if !(1..=64).contains(&id.len()) || !id.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Ok(());
        }
        if let Some((sale, order)) = id.split_once('=') {
            self.add_order(sale, order).await?;
        }
        let gift = self.call_or_empty(GetGiftRequest { gift_id: id.into(), ..Default::default() }).await?.gift;
        let request = |page_token, page_size| SearchGiftsRequest {
            sender_id: id.into(),
            page_size,
            page_token,
            ..Default::default()
        };
        let (sent, _) = self.read_pages("", request, |page| (page.gifts, page.next_page_token)).await?;
        self.results.gifts.extend(gift.into_iter().chain(sent));
        for filter in [
            ListOrdersRequest { order_id: id.into(), ..Default::default() },
            ListOrdersRequest { user_id: id.into(), ..Default::default() },
        ] {
            let request = |page_token, page_size| ListOrdersRequest { page_token, page_size, ..filter.clone() };
            let (orders, _) = self.read_pages("", request, |page| (page.orders, page.next_page_token)).await?;
            self.results.orders.extend(orders);
        }
        // The user may hold vouchers of other users' orders.
        let request = |page_token, page_size| ListVouchersRequest {
            user_id: id.into(),
            page_size,
            page_token,
            ..Default::default()
        };
        let (vouchers, _) = self.read_pages("", request, |page| (page.vouchers, page.next_page_token)).await?;
        for voucher in vouchers {
            self.add_order(&voucher.sale_id, &voucher.order_id).await?;
            if Instant::now() > self.deadline + SEARCH_TIME_MAX {
                self.results.is_partial = true;
                break;
            }
        }
        Ok(())
    }

    async fn add_order(&mut self, sale: &str, id: &str) -> Result<(), Error> {
        if !id.is_empty() && !self.results.orders.iter().any(|order| order.sale_id == sale && order.id == id) {
            let request = GetOrderRequest { sale_id: sale.into(), order_id: id.into(), ..Default::default() };
            let order = self.call_or_empty(request).await?.order;
            self.results.orders.extend(order);
        }
        Ok(())
    }

    /// Follows a list from the page `token` on, or from its start if that is empty, within the search's limits. Returns
    /// the token of the rest too.
    async fn read_pages<R: Request, T>(
        &mut self,
        token: &str,
        request: impl Fn(String, u32) -> R,
        split_response: impl Fn(R::Response) -> (Vec<T>, String),
    ) -> Result<(Vec<T>, String), Error> {
        let mut items = Vec::new();
        let mut token = token.to_owned();
        loop {
            let response = self.call_or_empty(request(token, (RESULTS_MAX - items.len()) as u32)).await?;
            let (more, next_token) = split_response(response);
            items.extend(more);
            if next_token.is_empty() || items.len() >= RESULTS_MAX || Instant::now() > self.deadline {
                self.results.is_partial |= !next_token.is_empty();
                return Ok((items, next_token));
            }
            token = next_token;
        }
    }

    /// Makes a call. Returns an empty response if nothing is found, or if the text is not valid for this call.
    async fn call_or_empty<R: Request>(&self, request: R) -> Result<R::Response, Error> {
        let error = match self.cx.call_unaudited(request).await {
            Ok(response) => return Ok(response),
            Err(error) => error,
        };
        match error_reason(&error) {
            // A cluster without the gift key has no codes and no links.
            "NOT_FOUND" | "INVALID_FIELD" | "NOT_CONFIGURED" => Ok(Default::default()),
            _ => Err(error),
        }
    }
}

/// Returns the parts of a text that may be a link: one within a pasted message, or all of it without its spaces.
fn link_tokens(text: &str) -> Vec<String> {
    let in_message = text.split(' ').filter(|word| word.contains('/')).map(input::link::trimmed_last_path_segment);
    let candidates = in_message.chain([input::link::trimmed_last_path_segment(&text.replace(' ', ""))]);
    let mut links: Vec<_> = candidates.filter(|token| token.len() >= GIFT_LINK_TOKEN_CHARS).take(3).collect();
    links.dedup();
    links
}

/// Returns the other ids that a person may mean: without surrounding punctuation or Korean words, with other
/// separators, and in lower or upper case.
fn alternative_spellings(text: &str) -> Vec<String> {
    let bare = text.trim_matches(|c: char| !c.is_ascii_alphanumeric());
    let words: Vec<_> = bare.split([' ', '-']).filter(|word| !word.is_empty()).collect();
    let joined = words.concat();
    let dashed = words.join("-").replace("-=", "=").replace("=-", "=");
    let uuid = uuid::Uuid::try_parse(&joined).ok().map(|uuid| uuid.to_string());
    let forms = [bare.replace(' ', ""), hyphenate_before_number(&dashed), dashed, joined].into_iter().chain(uuid);
    let mut all: Vec<_> = forms.flat_map(|id| case_variants(&id)).collect();
    all.sort();
    all.dedup();
    all.retain(|id| id != text);
    all
}

/// Puts a hyphen between a word and the number that follows it, in the last part of an id.
fn hyphenate_before_number(id: &str) -> String {
    let start = id.find('=').map_or(0, |index| index + 1);
    let word_length = id[start..].bytes().take_while(u8::is_ascii_alphabetic).count();
    match id.split_at(start + word_length) {
        (head, tail) if word_length > 0 && tail.starts_with(|c: char| c.is_ascii_digit()) => format!("{head}-{tail}"),
        _ => id.to_owned(),
    }
}

/// Returns an id as it is, in lower case and in upper case. The two parts of `SALE=ORDER` may differ in case.
fn case_variants(id: &str) -> Vec<String> {
    let mut all = vec![id.to_ascii_lowercase(), id.to_ascii_uppercase(), id.to_owned()];
    if let Some((sale, order)) = id.split_once('=') {
        all.push(format!("{}={}", sale.to_ascii_lowercase(), order.to_ascii_uppercase()));
        all.push(format!("{}={}", sale.to_ascii_uppercase(), order.to_ascii_lowercase()));
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_is_among_the_spellings_of_what_people_type() {
        let uuid = "0197a3c2-7b1e-7c4d-9f20-5e8a1b2c3d4e";
        for (typed, id) in [
            ("Order-1234", "order-1234"),
            ("order 1234", "order-1234"),
            ("ORDER1234", "order-1234"),
            ("concert=ord77", "concert=ORD-77"),
            ("order - 1234", "order-1234"),
            ("a2027 0213 77", "A2027021377"),
            ("2027-0213-77", "2027021377"),
            ("주문번호: #order-1234.", "order-1234"),
            ("CONCERT = tickets 1", "concert=tickets-1"),
            ("0197A3C2 7B1E7C4D 9F205E8A 1B2C3D4E", uuid),
        ] {
            assert!(
                alternative_spellings(typed).contains(&id.to_owned()),
                "{typed}: {:?}",
                alternative_spellings(typed)
            );
        }
    }
}
