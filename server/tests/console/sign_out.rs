//! The end of a sign-in: by a sign-out, and after the idle time.

use std::time::Duration;

use node::config::{Config, OptionValues};

use super::person::Person;
use super::shop::Shop;

/// Returns the name and the value of the session cookie, or with the suffix `-active`, of the activity cookie.
fn cookie_of(person: &Person, shop: &Shop, suffix: &str) -> (String, String) {
    let name = format!("bosingak-console-{}{suffix}", shop.world.one.server.addresses().client.port());
    let value = person.cookies.lock()[&name].clone();
    (name, value)
}

async fn shop_with_idle_timeout() -> Shop {
    Shop::start_with(|config| config.console_idle_timeout = Some(Duration::from_secs(3_600))).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sign_out_ends_every_copy_of_its_cookie_and_no_other_sign_in() {
    let shop = Shop::start().await;
    let person = shop.person("support").await;
    let second_sign_in = shop.person("support").await;
    let copy = person.copy_at(&shop.address());
    let respelled = Person::at(&shop.address());
    let (_, value) = cookie_of(&person, &shop, "");
    let (text, signature) = value.rsplit_once('.').unwrap();
    respelled.cookies.lock().insert("bosingak-console-1".into(), format!("{text}.{}", signature.to_uppercase()));
    assert!(copy.is_signed_in().await && respelled.is_signed_in().await);

    let page = person.submit(&person.open("header?ns=mall").await.post_form("sign-out")).await;
    page.assert_shows(&["Sign in to the console"], &["only in this browser", "company account"]);
    assert!(!copy.is_signed_in().await && !respelled.is_signed_in().await);
    assert!(second_sign_in.is_signed_in().await);
}

#[tokio::test(flavor = "multi_thread")]
async fn by_default_a_sign_in_ends_after_thirty_minutes_without_input() {
    let defaults = Config::from_options(&OptionValues::defaults()).unwrap();
    let shop = Shop::start_with(|config| config.console_idle_timeout = defaults.console_idle_timeout).await;
    let person = shop.person("operator").await;
    shop.world.advance(30 * 60 - 1).await;
    assert!(person.refresh("timer").await.html.contains("data-expires-in=\"1\""));
    shop.world.advance(1).await;
    assert!(!person.is_signed_in().await);
}

#[tokio::test(flavor = "multi_thread")]
async fn pages_and_input_restart_the_idle_time_and_refreshes_do_not() {
    let shop = shop_with_idle_timeout().await;
    let person = shop.person("operator").await;
    let form = person.open("pause").await.post_form("pause").with("reason", "typed slowly");
    shop.world.advance(3_599).await;
    assert!(person.refresh("input").await.html.contains("data-expires-in=\"3600\""));
    shop.world.advance(3_599).await;
    person.submit(&form).await.assert_shows(&["typed slowly", "Sign out"], &[]);
    shop.world.advance(3_599).await;
    assert!(person.refresh("timer").await.html.contains("data-expires-in=\"1\""));
    shop.world.advance(1).await;
    assert!(person.refresh("input").await.url.starts_with("sign-in"));
    person.submit(&form).await.assert_shows(&["Your sign-in has ended"], &[]);
    person.open("sign-in?expired=yes").await.assert_shows(&["idle for too long"], &["was not accepted"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn no_other_activity_cookie_revives_an_idle_sign_in() {
    let shop = shop_with_idle_timeout().await;
    let idle = shop.person("operator").await;
    let busy = shop.person("operator").await;
    for _ in 0..2 {
        shop.world.advance(1_800).await;
        busy.open("header").await;
    }
    let (name, own) = cookie_of(&idle, &shop, "-active");
    let (_, foreign) = cookie_of(&busy, &shop, "-active");
    let edited = format!("{}.{}", foreign.split_once('.').unwrap().0, own.split_once('.').unwrap().1);
    for value in [own, foreign, edited, String::new()] {
        idle.cookies.lock().insert(name.clone(), value);
        assert!(!idle.is_signed_in().await);
    }
    // Activity does not extend the twelve hours.
    for half_hours in 3..=24 {
        shop.world.advance(1_800).await;
        assert_eq!(busy.open("header").await.url == "header", half_hours < 24);
    }
}
