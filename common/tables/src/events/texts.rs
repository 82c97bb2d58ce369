//! Translates the texts that gifts, orders and payments store, such as their events, into the English and Korean that
//! staff read. Keep a row when commerce stops writing its text, because old records still have it.

/// The stored name of each channel, its English name and its Korean name.
pub(super) const CHANNELS: &[[&str; 3]] = &[
    ["KAKAO", "KakaoTalk", "카카오톡"],
    ["SMS", "SMS", "문자"],
    ["EMAIL", "e-mail", "이메일"],
    ["PUSH", "push", "푸시"],
    ["OPERATOR", "operators' chat", "운영자 채널"],
];

/// The stored text, its English form and its Korean form. The first row that matches is used.
///
/// `{name}` stands for a parameter, and `{by}` is the person who acted. `{cause}` may itself be a stored text, and is
/// translated too. So are the channels in `{channel}` and `{errors}`.
pub(super) const TEXTS: &[[&str; 3]] = &[
    // Manual refunds. They come first, because a note may end like any other text.
    [
        "{by} gave the money back: {note}",
        "{by} refunded the payment manually: {note}",
        "{by} 님이 수동으로 환불함: {note}",
    ],
    ["{by} gave the money back", "{by} refunded the payment manually", "{by} 님이 수동으로 환불함"],
    // Payments of gifts and orders.
    ["paid", "Paid", "결제 완료"],
    ["not paid", "The payment failed", "결제 실패"],
    ["not paid: {cause}", "The payment failed: {cause}", "결제 실패: {cause}"],
    ["money arrived late, it goes back", "The payment arrived too late; refunding", "결제가 늦게 승인되어 환불 중"],
    ["the money is back", "Refunded", "환불 완료"],
    ["a part of the money is back", "Partly refunded", "부분 환불 완료"],
    ["the provider refuses the refund", "The payment provider rejected the refund", "결제사가 환불을 거부함"],
    ["the payment's fate is unknown", "The result of the payment is unknown", "결제 여부 불명"],
    ["every attempt to give the money back was given up", "All refund attempts failed", "환불 시도가 모두 실패함"],
    [
        "every attempt to confirm it was given up",
        "All attempts to confirm the payment failed",
        "결제 승인 시도가 모두 실패함",
    ],
    [
        "no executor reported a result in time",
        "No executor reported a result in time",
        "실행기가 제때 결과를 보고하지 않음",
    ],
    ["an operator found no capture", "An operator found no charge", "운영자가 결제 내역을 찾지 못함"],
    [
        "{won} won were captured, {price} were asked for",
        "Charged {won} won instead of {price}",
        "{price}원 대신 {won}원이 결제됨",
    ],
    ["{by} says that the payment was captured", "{by} confirmed the payment", "{by} 님이 결제를 확인함"],
    [
        "{by} says that the payment was not captured",
        "{by} confirmed that nothing was paid",
        "{by} 님이 미결제를 확인함",
    ],
    ["{by} has the provider asked for the money again", "{by} retried the refund", "{by} 님이 환불을 재시도함"],
    [
        "INSUFFICIENT_BALANCE: the wallet has {won} of {price} won",
        "The wallet has only {won} of {price} won",
        "지갑 잔액 부족 (잔액 {won}원, 결제 금액 {price}원)",
    ],
    // Errors of the built-in executors.
    ["all channels rejected it: {errors}", "All channels rejected it: {errors}", "모든 채널에서 거부됨 ({errors})"],
    ["throttled: {errors}", "Waiting for a rate limit: {errors}", "발송 한도 초과로 대기 중 ({errors})"],
    ["no channel accepted it: {errors}", "No channel accepted it: {errors}", "접수한 채널이 없음 ({errors})"],
    [
        "this executor has no provider for its channels",
        "No provider is configured for its channels",
        "해당 채널의 발송 업체가 설정되지 않음",
    ],
    [
        "a provider account must be fixed: {error}",
        "A provider account must be fixed: {error}",
        "발송 업체 계정 확인 필요: {error}",
    ],
    [
        "the provider of {channel} is overloaded or does not respond",
        "The {channel} provider is overloaded or does not respond",
        "{channel} 발송 업체가 혼잡하거나 응답하지 않음",
    ],
    [
        "sending began on {channel}, for which this executor has no provider",
        "Sending began by {channel}, for which no provider is configured",
        "{channel} 발송을 시작했으나 발송 업체가 설정되지 않음",
    ],
    [
        "its turns expired before the provider could be called",
        "The send attempts expired before the provider was called",
        "발송 업체에 요청하기 전에 제한 시간이 지남",
    ],
    // Dead letters.
    [
        "the trigger that was to query was given up",
        "All attempts to look up the payment failed",
        "결제 조회 시도가 모두 실패함",
    ],
    [
        "the trigger that was to find was given up",
        "All attempts to look up the message failed",
        "메시지 조회 시도가 모두 실패함",
    ],
    [
        "the trigger that was to remind was given up",
        "The reminder became a dead letter",
        "만료 예정 안내를 처리하지 못함",
    ],
    ["the trigger that was to expire was given up", "The expiry became a dead letter", "만료 처리에 실패함"],
    ["what comes next could not be scheduled", "The next step could not be scheduled", "다음 단계를 예약하지 못함"],
    // Reserving and changing a gift.
    ["reserved, the payment begins", "Reserved; payment started", "예약됨, 결제 시작"],
    ["paid wrongly, the money goes back", "The wrong amount was paid; refunding", "결제 금액이 달라 환불 중"],
    ["the payment was confirmed too late", "The payment was confirmed too late", "결제가 너무 늦게 승인됨"],
    [
        "paid more than an hour after its moment",
        "Paid over an hour after the send time",
        "발송 시각보다 1시간 넘게 늦게 결제됨",
    ],
    [
        "paid in a way that cannot be given back on its day",
        "The payment method allows no refund on the send date",
        "발송일에 환불할 수 없는 수단으로 결제됨",
    ],
    [
        "{method} is not given back as late as on the day of this gift",
        "A payment by {method} cannot be refunded on the send date",
        "{method} 결제는 발송일 전에 환불 기한이 끝남",
    ],
    ["changed by the sender", "Changed by the sender", "보낸 사람이 변경함"],
    ["cancelled by the seller", "Cancelled by the seller", "판매자가 취소함"],
    [
        "cancelled by the seller during the payment",
        "Cancelled by the seller during the payment",
        "판매자가 결제 중에 취소함",
    ],
    ["taken back by the sender", "Cancelled by the sender", "보낸 사람이 취소함"],
    [
        "taken back by the sender, whatever becomes of the payment",
        "Cancelled by the sender during the payment",
        "보낸 사람이 결제 중에 취소함",
    ],
    [
        "moved, because the rules of its time zone have changed",
        "Rescheduled after a change of time zone rules",
        "시간대 규칙이 바뀌어 시각이 변경됨",
    ],
    // Sending a gift.
    ["a gifticon was drawn, it is being sent", "Link and code generated; sending", "링크와 코드 생성됨, 발송 중"],
    ["sent by SENDER", "The sender gets the link to forward", "보낸 사람이 직접 전달하도록 링크 발급됨"],
    ["sent by {channel}", "Sent by {channel}", "발송됨 ({channel})"],
    ["not sent, it is tried again", "Sending failed; retrying", "발송 실패, 재시도 예정"],
    ["a provider is down, it waits", "Not sent; waiting for a message provider", "보내지 못해 발송 업체를 기다리는 중"],
    ["the provider was down for a day", "The message provider was down for a day", "발송 업체 장애가 하루 동안 계속됨"],
    [
        "no channel takes it for this recipient",
        "No channel can reach the recipient",
        "받는 사람에게 발송할 채널이 없음",
    ],
    ["it could not be sent, four times", "Sending failed four times", "발송에 4회 실패함"],
    ["it may have been sent", "The result of sending is unknown", "발송 여부 불명"],
    ["it was not sent", "Not sent", "발송되지 않음"],
    ["nobody knows whether it was sent", "Check whether the gift was sent", "발송 여부 확인 필요"],
    [
        "nobody knows whether it was sent: {cause}",
        "Check whether the gift was sent: {cause}",
        "발송 여부 확인 필요: {cause}",
    ],
    ["provider says that it was sent", "The provider confirmed that it was sent", "발송 업체가 발송을 확인함"],
    [
        "provider says that it was not sent",
        "The provider confirmed that it was not sent",
        "발송 업체가 미발송을 확인함",
    ],
    ["{by} says that it was sent", "{by} confirmed that it was sent", "{by} 님이 발송을 확인함"],
    ["{by} says that it was not sent", "{by} confirmed that it was not sent", "{by} 님이 미발송을 확인함"],
    ["every attempt to send it was given up", "All send attempts failed", "발송 시도가 모두 실패함"],
    ["nobody could begin to send it", "No executor could start sending", "실행기가 발송을 시작하지 못함"],
    ["nobody could send it", "No executor could send the gift", "실행기가 발송하지 못함"],
    // The link of a gift.
    [
        "the provider has not confirmed the delivery of its message",
        "The provider has not confirmed the delivery",
        "발송 업체가 도착을 확인하지 않음",
    ],
    [
        "a message has failed, but the recipient has the link",
        "A message failed, but the recipient has the link",
        "메시지는 실패했으나 받는 사람에게 링크가 있음",
    ],
    ["its message reached nobody", "The message was not delivered", "메시지가 도착하지 않음"],
    [
        "its message reached nobody, the next channel is tried",
        "The message was not delivered; trying the next channel",
        "메시지가 도착하지 않아 다음 채널로 발송",
    ],
    [
        "its link reached nobody: tell it again, or pass it on by hand",
        "The link was not delivered: resend it, or send it to another address",
        "링크가 도착하지 않음: 재발송하거나 다른 주소로 발송하세요",
    ],
    [
        "its link reached nobody, it goes to another address",
        "The link was not delivered; sending it to another address",
        "링크가 도착하지 않아 다른 주소로 발송",
    ],
    ["its link is sent again", "Link resent", "링크 재발송"],
    [
        "the recipient's number was corrected by the seller",
        "The seller corrected the recipient's number",
        "판매자가 받는 사람의 번호를 수정함",
    ],
    // A gift that was sent.
    ["accepted by the recipient", "Accepted by the recipient", "받는 사람이 수락함"],
    ["passed on to somebody else", "Transferred to another person", "다른 사람에게 양도됨"],
    ["used", "Redeemed", "사용됨"],
    ["its use was returned", "Redemption undone", "사용 취소됨"],
    [
        "a reminder goes to the recipient",
        "Sending an expiry reminder to the recipient",
        "받는 사람에게 만료 예정 안내 발송",
    ],
    [
        "nobody is reminded: no channel reaches the recipient",
        "No reminder: no channel can reach the recipient",
        "발송할 채널이 없어 만료 예정 안내 생략",
    ],
    ["not used in time", "Expired unused", "사용하지 않아 만료됨"],
    [
        "cancelled by the seller after it was sent",
        "Cancelled by the seller after it was sent",
        "발송 후 판매자가 취소함",
    ],
    // A gift after a restore.
    [
        "the cluster was restored; it may have been sent already",
        "Cluster restored; the gift may have been sent already",
        "클러스터 복원됨, 이미 발송되었을 수 있음",
    ],
    [
        "the message may have been sent before the restore",
        "This message may be from before the restore; the provider has its time",
        "복원 전에 발송된 메시지일 수 있음, 발송 시각은 발송 업체에서 확인",
    ],
    [
        "the cluster was restored without the gift key",
        "Cluster restored without the gift key",
        "선물 키 없이 클러스터가 복원됨",
    ],
    [
        "its link was lost with the gift key: resend it to send a new one, or refund it",
        "The link was lost with the gift key: resend for a new link, or refund",
        "선물 키 분실로 링크를 쓸 수 없음: 재발송하거나 환불하세요",
    ],
    [
        "it may have been sent before a restore: requeue its dead letter, or cancel it",
        "It may have been sent before a restore: requeue its dead letter, or cancel it",
        "복원 전에 발송되었을 수 있음: 데드 레터를 재처리하거나 선물을 취소하세요",
    ],
    ["it got a new link and code", "New link and code generated", "새 링크와 코드 생성됨"],
    ["cancelled after a restore", "Cancelled after a restore", "복원 후 취소됨"],
    ["the lost cluster began to send it", "Sending started before the restore", "복원 전에 발송이 시작됨"],
    ["the lost cluster sent it", "Sent before the restore", "복원 전에 발송됨"],
    ["it was accepted before the restore", "Accepted before the restore", "복원 전에 수락됨"],
    [
        "{by} says that it was used before the restore",
        "{by} confirmed that it was redeemed before the restore",
        "{by} 님이 복원 전 사용을 확인함",
    ],
    // Placing an order.
    ["placed, to be approved", "Placed; waiting for approval", "주문 접수, 승인 대기"],
    ["placed, to be paid", "Placed; waiting for payment", "주문 접수, 결제 대기"],
    ["approved", "Approved", "승인됨"],
    ["approved, to be paid", "Approved; waiting for payment", "승인됨, 결제 대기"],
    ["rejected", "Rejected", "거절됨"],
    ["not approved in time", "Not approved in time", "기한 내에 승인되지 않음"],
    [
        "approved too late to use its vouchers",
        "Approved too late to use its vouchers",
        "이용권을 쓸 수 없을 만큼 늦게 승인됨",
    ],
    ["the payment begins", "Payment started", "결제 시작"],
    ["the provider was not reached", "The payment provider was unreachable", "결제사에 연결하지 못함"],
    [
        "the provider's answer is not known: it is asked again",
        "The result of the payment is unknown; checking",
        "결제 여부 불명, 조회 중",
    ],
    ["not paid in time", "Not paid in time", "기한 내에 결제되지 않음"],
    ["paid too late to use its vouchers", "Paid too late to use its vouchers", "이용권을 쓸 수 없을 만큼 늦게 결제됨"],
    // Changing an order.
    ["cancelled", "Cancelled", "취소됨"],
    ["cancelled, {won} won go back", "Cancelled; refunding {won} won", "취소됨, {won}원 환불 중"],
    ["cancelled before it was approved", "Cancelled before approval", "승인 전에 취소됨"],
    ["cancelled before it was paid", "Cancelled before payment", "결제 전에 취소됨"],
    ["{count} of {all} units cancelled", "{count} of {all} units cancelled", "{all}개 중 {count}개 취소됨"],
    [
        "{count} of {all} units cancelled, {won} won go back",
        "{count} of {all} units cancelled; refunding {won} won",
        "{all}개 중 {count}개 취소됨, {won}원 환불 중",
    ],
    ["the money of earlier cancellations is back", "Earlier cancellations were refunded", "이전 취소분 환불 완료"],
    [
        "one full refund replaces the partial refund that failed",
        "A full refund replaces the failed partial refund",
        "실패한 부분 환불을 전액 환불로 대체함",
    ],
    ["an operator refunds {won} won", "An operator started a refund of {won} won", "운영자가 {won}원 환불을 요청함"],
    [
        "an operator extended {count} of {all} vouchers",
        "An operator extended {count} of {all} vouchers",
        "운영자가 이용권 {all}개 중 {count}개를 연장함",
    ],
    ["voucher {number} got a new code", "Voucher {number} got a new code", "{number}번 이용권의 코드가 재발급됨"],
    [
        "voucher {number} was passed back to the buyer",
        "Voucher {number} was returned to the buyer",
        "{number}번 이용권이 구매자에게 반환됨",
    ],
    [
        "voucher {number} was passed to another user",
        "Voucher {number} was transferred to another user",
        "{number}번 이용권이 다른 사용자에게 양도됨",
    ],
];
