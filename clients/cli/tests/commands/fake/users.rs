//! One user, and two pages of the audit log.

use proto::admin::v1::audit_service_server::AuditService;
use proto::admin::v1::{AuditEntry, ListAuditRequest, ListAuditResponse};
use proto::user::v1::user_service_server::UserService;
use proto::user::v1::*;
use tonic::Request;

use super::{Answer, Fake, ok};

fn user() -> Option<User> {
    Some(User { id: "u_1".into(), blocked: true, blocked_reason: "fraud\u{1b}[31m".into(), ..User::default() })
}

fn session() -> Option<Session> {
    Some(Session { user_id: "u_1".into(), token: "User.default.u_1.secret".into(), expires_at: None })
}

#[tonic::async_trait]
impl UserService for Fake {
    async fn sign_up(&self, _: Request<SignUpRequest>) -> Answer<SignUpResponse> {
        ok(SignUpResponse { session: session() })
    }

    async fn log_in(&self, _: Request<LogInRequest>) -> Answer<LogInResponse> {
        ok(LogInResponse { session: session() })
    }

    async fn log_out(&self, _: Request<LogOutRequest>) -> Answer<LogOutResponse> {
        ok(LogOutResponse {})
    }

    async fn get_user(&self, _: Request<GetUserRequest>) -> Answer<GetUserResponse> {
        ok(GetUserResponse { user: user() })
    }

    async fn set_password(&self, _: Request<SetPasswordRequest>) -> Answer<SetPasswordResponse> {
        ok(SetPasswordResponse { user: user().map(|user| User { has_password: true, ..user }) })
    }

    async fn block_user(&self, request: Request<BlockUserRequest>) -> Answer<BlockUserResponse> {
        let blocked_reason = request.into_inner().reason;
        ok(BlockUserResponse { user: user().map(|user| User { blocked_reason, ..user }) })
    }

    async fn erase_user(&self, _: Request<EraseUserRequest>) -> Answer<EraseUserResponse> {
        ok(EraseUserResponse { user_id: "u_1".into() })
    }
}

#[tonic::async_trait]
impl AuditService for Fake {
    async fn list_audit(&self, request: Request<ListAuditRequest>) -> Answer<ListAuditResponse> {
        let entries =
            vec![AuditEntry { method: "PauseTopic".into(), reason: "wrong\u{1b}[31m".into(), ..AuditEntry::default() }];
        let next_page_token = if request.get_ref().page_token.is_empty() { "next" } else { "" }.to_owned();
        ok(ListAuditResponse { entries, next_page_token })
    }
}
