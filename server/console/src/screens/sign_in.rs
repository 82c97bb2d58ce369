//! The sign-in, with an API key or through the company's provider, and the sign-out.

use std::sync::Arc;
use std::time::Duration;

use business::audit::sign_out;
use node::error::Error;
use node::security::api_keys::{ApiKey, CONSOLE_ROLES, CallerIdentity};
use rpc::auth::caller::Caller;

use crate::context::Cx;
use crate::oidc::{self, Attempt, Failure, Provider};
use crate::session::{self, SignIn};
use crate::view::{Block, Input, Link, Notice, NoticeLine, Page, Reply, Section, Tone};

/// How long a sign-out waits for its revocation to reach this node.
const REVOCATION_TIMEOUT: Duration = Duration::from_secs(2);
const REVOCATION_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A successful sign-in.
pub struct NewSession {
    pub cookie_value: String,
    /// The page that the person wanted.
    pub url: String,
}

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
    let mut blocks: Vec<Block> = Vec::new();
    // The parameter `form` means that a POST was redirected here. A page's script sets `expired`.
    let has_lost_form = cx.has_non_empty_param("form");
    if has_lost_form || cx.has_non_empty_param("expired") {
        let title = cx.t("로그인이 만료되었습니다", "Your sign-in has ended");
        let why = match has_lost_form {
            true => cx.t(
                "방금 보낸 양식은 처리되지 않았습니다. 로그인한 뒤 다시 입력해 주세요.",
                "The form that you have just sent was not accepted. Sign in, and fill it in again.",
            ),
            false => cx.t(
                "오랫동안 사용하지 않았거나 12시간이 지났습니다.",
                "It was idle for too long, or 12 hours have passed.",
            ),
        };
        blocks.push(Notice::new(Tone::Warning, title, [why.to_owned()]).into());
    }
    if cx.has_non_empty_param("sign-out") {
        let title = cx.t("이 브라우저에서만 로그아웃되었습니다", "You are signed out only in this browser");
        let why = cx.t(
            "클러스터가 로그아웃을 확인하지 않아, 복사된 쿠키는 아직 유효할 수 있습니다.",
            "The cluster has not confirmed the sign-out, so a copy of your cookie may still work.",
        );
        blocks.push(Notice::new(Tone::Warning, title, [why.to_owned()]).into());
    }
    if let Some(provider) = &cx.console.oidc_provider {
        // The URL is absolute, because the cookie of the attempt must be set where the provider returns to. It is a
        // link, because the content security policy does not let a form redirect to another site.
        let url = provider.console_url().to_owned() + &cx.url(oidc::START_PAGE, &cx.current_params_named(&["next"]));
        let link = Link::new(cx.t("회사 계정으로 로그인", "Sign in with your company account"), url);
        blocks.push(Block::links([Some(link.styled_as_primary())]));
        blocks.push(Block::Text(cx.t("또는 API 키로 로그인하세요.", "Or sign in with an API key.").into()));
        form.tone = Tone::Plain;
    }
    blocks.push(form.into());
    // The only section has no title.
    Page::new(cx.t("콘솔 로그인", "Sign in to the console"), vec![Section::new("", blocks)]).into()
}

/// Signs in with the id and the secret of an API key.
pub async fn submit(cx: &Cx) -> Result<NewSession, Error> {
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
    if !CONSOLE_ROLES.contains(&key.role) {
        let role = key.role.name();
        return Err(Error::invalid(
            "id",
            tr!(cx, "{role} 역할은 콘솔을 사용할 수 없습니다.", "The role {role} cannot use the console."),
        )
        .translated());
    }
    Ok(start_session(cx, key, cx.param("next")).await)
}

/// Signs in the person whom the provider has sent back.
pub async fn finish_attempt(cx: &Cx, provider: &Provider, attempt: &Attempt) -> Result<NewSession, Failure> {
    if cx.has_non_empty_param("error") || !cx.has_non_empty_param("code") {
        return Err(Failure::Denied(oidc::printable_error_code(cx.param("error")).to_owned()));
    }
    let now_s = session::now_s(cx.node());
    let subject = provider.redeem_code(attempt, cx.param("code"), now_s).await.map_err(Failure::Provider)?;
    let key = cx.node().api_keys().find_by_subject(&subject).ok_or(Failure::UnknownSubject(subject))?;
    Ok(start_session(cx, key, &attempt.next).await)
}

pub fn failure_notice(cx: &Cx, failure: Failure) -> Notice {
    let (korean, english, detail) = match failure {
        Failure::NoAttempt => (
            "로그인 시간이 지났거나 다른 창에서 시작되었습니다. 다시 시도해 주세요.",
            "The sign-in took too long, or was started in another window. Try again.",
            String::new(),
        ),
        Failure::Denied(code) => {
            ("인증 서버가 로그인을 허용하지 않았습니다.", "The provider did not sign you in.", code)
        }
        Failure::Provider(cause) => (
            "인증 서버의 응답이 없거나 올바르지 않습니다. 다시 시도하거나 운영자에게 다음 내용을 전달하세요:",
            "The provider's answer is missing or wrong. Try again, or give this to an operator:",
            cause,
        ),
        Failure::UnknownSubject(subject) => (
            "이 계정에는 역할이 없습니다. 운영자에게 다음 내용을 전달하세요:",
            "Your account has no role here. Give this to an operator:",
            format!("subject = {subject:?}"),
        ),
    };
    let line = NoticeLine { command: detail, ..cx.t(korean, english).to_owned().into() };
    Notice::new(Tone::Bad, cx.t("로그인하지 못했습니다", "The sign-in failed"), [line])
}

async fn start_session(cx: &Cx, key: Arc<ApiKey>, next: &str) -> NewSession {
    let (id, cookie_value) = session::new_sign_in(cx.node(), &key);
    let via = if key.subject().is_some() { "oidc" } else { "key" };
    let cx = context_of(cx, key);
    write_audit_entry(&cx, "SignIn", &format!("{} via={via}", id.to_audit_subject())).await;
    // Only a screen of the console is accepted, so the link cannot lead to another site.
    let is_screen = next.bytes().all(|byte| byte.is_ascii_graphic())
        && cx.may_open_screen(next.split('?').next().unwrap_or_default());
    NewSession { cookie_value, url: if is_screen { next } else { "./" }.to_owned() }
}

/// Revokes sign-ins on all nodes. Returns whether the cluster has confirmed that.
pub async fn sign_out(cx: Cx, sign_ins: Vec<SignIn>) -> bool {
    for SignIn { api_key, id, .. } in &sign_ins {
        write_audit_entry(&context_of(&cx, api_key.clone()), sign_out::METHOD, &id.to_audit_subject()).await;
    }
    let all_revoked = async {
        while !sign_ins.iter().all(|sign_in| matches!(session::is_revoked(cx.node(), sign_in), Ok(true))) {
            tokio::time::sleep(REVOCATION_POLL_INTERVAL).await;
        }
    };
    tokio::time::timeout(REVOCATION_TIMEOUT, all_revoked).await.is_ok()
}

/// Returns a context for a key. It has no namespace, because a sign-in belongs to none.
fn context_of(cx: &Cx, key: Arc<ApiKey>) -> Cx {
    Cx { signed_in_caller: Some(Caller::ApiKey(key)), namespace: String::new(), ..cx.clone() }
}

async fn write_audit_entry(cx: &Cx, method: &str, subject: &str) {
    // The result is that of the empty action. An entry that cannot be stored now is sent again later.
    let _ = cx.with_audit_entry(method, subject, async { Ok(()) }).await;
}
