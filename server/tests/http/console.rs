//! The setting that hides the console's commerce screens. The browser tests cover the screens themselves.

use reqwest::Method;

use super::support::{Http, One, within};

#[tokio::test(flavor = "multi_thread")]
async fn a_setting_hides_the_commerce_screens() {
    for is_shown in [true, false] {
        let one =
            One::start_with(|config| (config.console_enabled, config.console_shows_commerce) = (true, is_shown)).await;
        let http = Http::of(&one).await;
        let open = async |method, screen: &str| {
            let request = http.request(method, &format!("/console/{screen}?lang=en"));
            let response = within(request.send()).await.expect("a response");
            (response.status().as_u16(), within(response.text()).await.expect("a page"))
        };
        for (screen, parts) in [
            ("tonight", &["href=\"sales?", "href=\"customers?"][..]),
            ("attention", &["Gifts that need review", "Orders that need review"]),
        ] {
            let (status, page) = open(Method::GET, screen).await;
            assert!(status == 200 && page.contains("href=\"import?"), "{status} {page}");
            assert!(parts.iter().all(|part| page.contains(part) == is_shown), "{page}");
        }
        for screen in ["sales", "campaign", "customers", "gifts-today"] {
            assert_eq!(open(Method::GET, screen).await.0, if is_shown { 200 } else { 404 }, "{screen}");
        }
        // The form has no CSRF token, so a screen that exists rejects it.
        for screen in ["settle", "gift-change", "order-cancel", "order-reissue", "sale-state"] {
            assert_eq!(open(Method::POST, screen).await.0, if is_shown { 403 } else { 404 }, "{screen}");
        }
        one.stop().await;
    }
}
