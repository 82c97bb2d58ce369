//! Paged lists as streams.

use std::collections::VecDeque;
use std::future::Future;

use futures::Stream;
use proto::calls::Request;

use super::Client;
use crate::error::Error;

impl Client {
    /// Streams the items of all pages of a list call. `set_token` stores a page token in the request, and `split`
    /// returns the items of a response and the token of the next page.
    pub(crate) fn stream_items_of_all_pages<R: Request, Item>(
        &self,
        first_request: R,
        set_token: fn(&mut R, String),
        split: fn(R::Response) -> (Vec<Item>, String),
    ) -> impl Stream<Item = Result<Item, Error>> {
        self.stream_items_with_page_fetcher(first_request, set_token, move |client, request| async move {
            client.send(request).await.map(split)
        })
    }

    /// Like [`stream_items_of_all_pages`](Self::stream_items_of_all_pages). `fetch_page` makes the call, and returns
    /// the items and the next token.
    pub(crate) fn stream_items_with_page_fetcher<R: Clone, Item, Fut>(
        &self,
        first_request: R,
        set_token: fn(&mut R, String),
        fetch_page: impl Fn(Client, R) -> Fut,
    ) -> impl Stream<Item = Result<Item, Error>>
    where
        Fut: Future<Output = Result<(Vec<Item>, String), Error>>,
    {
        let client = self.clone();
        stream_items(first_request, move |mut request: R| {
            let page = fetch_page(client.clone(), request.clone());
            async move {
                let (items, token) = page.await?;
                let has_more = !token.is_empty();
                set_token(&mut request, token);
                Ok((items, has_more.then_some(request)))
            }
        })
    }
}

/// Streams the items of all pages in order, and ends after the first error. `fetch_page` returns a page, which may be
/// empty, and the request for the next page if there is one.
fn stream_items<Req, Item, F, Fut>(first_request: Req, fetch_page: F) -> impl Stream<Item = Result<Item, Error>>
where
    F: Fn(Req) -> Fut,
    Fut: Future<Output = Result<(Vec<Item>, Option<Req>), Error>>,
{
    let state = (VecDeque::new(), Some(first_request), fetch_page);
    futures::stream::unfold(state, |(mut items, mut next_request, fetch_page)| async move {
        loop {
            if let Some(item) = items.pop_front() {
                return Some((Ok(item), (items, next_request, fetch_page)));
            }
            match fetch_page(next_request.take()?).await {
                Ok((page_items, request_after)) => {
                    items.extend(page_items);
                    next_request = request_after;
                }
                Err(error) => return Some((Err(error), (items, None, fetch_page))),
            }
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::StreamExt;

    #[tokio::test]
    async fn empty_pages_do_not_end_it_and_an_error_does() {
        let pages = |n: u32| async move {
            match n {
                0 => Ok((vec![1, 2], Some(1))),
                1 => Ok((vec![], Some(2))),
                2 => Ok((vec![3], Some(3))),
                _ => Err(Error::Closed),
            }
        };
        let all: Vec<_> = stream_items(0, pages).collect().await;
        let good: Vec<i32> = all.iter().filter_map(|item| item.as_ref().ok().copied()).collect();
        assert_eq!(good, [1, 2, 3]);
        assert!(all.last().is_some_and(Result::is_err));
        assert_eq!(all.len(), 4);
    }
}
