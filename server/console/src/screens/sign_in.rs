//! The sign-in form, which takes the id and the secret of an API key.

use std::sync::Arc;

use node::error::Error;
use node::security::api_keys::{ApiKey, CallerIdentity};
use rpc::auth::caller::Caller;

use crate::access;
use crate::context::Cx;
use crate::view::{Block, Input, Notice, Page, Reply, Section, Tone};

pub fn show(cx: &Cx) -> Reply {
    let hint = cx.t("API 키 ID.SECRET에서 점 뒤의 부분입니다.", "The part after the dot in your API key, ID.SECRET.");
    // The parameter `next` is the page to open after the sign-in.
    let mut form =
        cx.new_post_form("sign-in", &cx.current_params_named(&["next"]), cx.t("로그인", "Sign in")).fields([
            cx.field("id", cx.t("키 ID", "Key id")).with_input_type(Input::Username).required(),
            cx.field("secret", cx.t("시크릿", "Secret")).with_input_type(Input::Password).required().hint(hint),
        ]);
    // Remove the namespace parameter `ns`, so that the person starts in the first namespace that the API key lists.
    form.hidden.retain(|(name, _)| name != "ns");
    let why = cx.t(
        "방금 보낸 양식은 처리되지 않았습니다. 로그인한 뒤 다시 입력해 주세요.",
        "The form that you have just sent was not accepted. Sign in, and fill it in again.",
    );
    let ended = Notice::new(Tone::Warning, cx.t("로그인이 만료되었습니다", "Your sign-in has ended"), [why.to_owned()]);
    // The parameter `form` means that a POST was redirected here.
    let blocks = cx.has_non_empty_param("form").then(|| Block::from(ended)).into_iter().chain([form.into()]).collect();
    // The only section has no title.
    Page::new(cx.t("콘솔 로그인", "Sign in to the console"), vec![Section::new("", blocks)]).into()
}

/// Checks the credentials. Returns the API key, and the URL of the page that the person wanted.
pub async fn submit(cx: &Cx) -> Result<(Arc<ApiKey>, String), Error> {
    let id = input::text::fold_lookalikes_and_trim(cx.param("id")).to_lowercase();
    let secret = input::text::fold_lookalikes_and_trim(cx.param("secret"));
    // People often paste the whole `ID.SECRET` into the secret's field.
    let secret = secret.strip_prefix(&format!("{id}.")).unwrap_or(&secret);
    let Ok(CallerIdentity::Key(key)) =
        cx.node().api_keys().identify_caller(Some(format!("Bearer {id}.{secret}").as_bytes()))
    else {
        tracing::warn!(address = ?cx.client_ip, "a sign-in to the console failed");
        return Err(cx.invalid_field(
            "secret",
            "ID 또는 시크릿이 올바르지 않습니다.",
            "The id or the secret is wrong.",
        ));
    };
    if !access::CONSOLE_ROLES.contains(&key.role) {
        let role = key.role.name();
        return Err(Error::invalid(
            "id",
            tr!(cx, "{role} 역할은 콘솔을 사용할 수 없습니다.", "The role {role} cannot use the console."),
        )
        .translated());
    }
    let cx = Cx { signed_in_caller: Some(Caller::ApiKey(key.clone())), namespace: String::new(), ..cx.clone() };
    // Only writes the audit entry: a sign-in has no target, and nothing else to run.
    cx.with_audit_entry("SignIn", "", async { Ok(()) }).await?;
    // Only a screen of the console is accepted, so the link cannot lead to another site.
    let next = cx.param("next");
    let is_screen = next.bytes().all(|byte| byte.is_ascii_graphic())
        && cx.may_open_screen(next.split('?').next().unwrap_or_default());
    Ok((key, if is_screen { next } else { "./" }.to_owned()))
}
