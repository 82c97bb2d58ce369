//! Shows an alarm in the user's language, with its runbook.

use input::number::format_with_commas;
use pages::Language;
use proto::admin::v1::{Alarm, AlarmKind};

use crate::context::Cx;
use crate::format::duration_ms;
use crate::view::NoticeLine;

pub fn alarm_line(cx: &Cx, alarm: &Alarm) -> NoticeLine {
    let text = match cx.language {
        Language::English => alarm.text.clone(),
        Language::Korean if alarm.detail.is_empty() => korean_text(cx, alarm),
        Language::Korean => format!("{} ({})", korean_text(cx, alarm), alarm.detail),
    };
    NoticeLine { text, command: alarm.runbook.clone(), link: None }
}

/// Returns the Korean text without the alarm's `detail`, which is not translated.
fn korean_text(cx: &Cx, alarm: &Alarm) -> String {
    let Alarm { namespace, subject, .. } = alarm;
    let node = format!("{}번 노드", alarm.node);
    let other_node = format!("{}번 노드", alarm.other_node);
    let numbers: Vec<String> = alarm.partitions.iter().map(u32::to_string).collect();
    let partitions = format!("{}번 파티션", numbers.join(", "));
    let count = format_with_commas(alarm.count);
    let total = format_with_commas(alarm.total);
    let mib = format_with_commas(alarm.count >> 20);
    let duration = cx.format_duration(duration_ms(alarm.duration));
    match alarm.kind() {
        AlarmKind::Unspecified => alarm.text.clone(),
        AlarmKind::NotMember => format!("{node}는 제거되었거나 아직 추가되지 않았습니다. 다른 노드에 접속하세요."),
        AlarmKind::NoReplicas => {
            format!("{node}에 복제본이 없습니다. 시작 중이거나, 추가 전이거나, 제거된 노드입니다.")
        }
        AlarmKind::MissingReplicas => format!("{node}에 {partitions}의 복제본이 없습니다."),
        AlarmKind::DataLost => format!("{node}가 {partitions}의 데이터를 잃어 투표할 수 없습니다. 노드를 교체하세요."),
        AlarmKind::NoVote => {
            format!(
                "{node}가 {partitions}에서 투표하지 않습니다. 변경 중이 아니라면 노드를 다시 추가하거나 제거하세요."
            )
        }
        AlarmKind::OutdatedBuild => format!("{node}의 릴리스가 너무 오래되었습니다. 현재 릴리스로 다시 시작하세요."),
        AlarmKind::AllDrained => "모든 노드가 드레인 중입니다. `bosingak cluster undrain NODE`를 실행하세요.".into(),
        AlarmKind::NoLeader if alarm.count == 0 => format!("{partitions}에 리더가 없습니다."),
        AlarmKind::NoLeader => {
            format!("{partitions}에 리더가 없습니다. 투표 노드 {total}개 중 {count}개가 응답하지 않습니다.")
        }
        AlarmKind::LimitsStall => {
            format!("{partitions}에 리더가 없어, 속도나 동시 실행 제한이 있는 토픽 {total}개가 멈출 수 있습니다.")
        }
        AlarmKind::CanaryOverdue => {
            format!("{partitions}이 멈췄을 수 있습니다. 카나리가 {duration} 동안 완료되지 않았습니다.")
        }
        AlarmKind::Halted => format!("{node}에서 {partitions}의 복제본이 중단되었습니다."),
        AlarmKind::Rebuilding => format!("{node}에서 {partitions}의 복제본을 다시 여는 중입니다."),
        AlarmKind::CatchingUp => {
            format!("{node}가 {partitions}의 로그를 따라잡는 중입니다. 다른 노드를 중지하지 마세요.")
        }
        AlarmKind::Unreachable if alarm.other_node == 0 => format!("{node}가 응답하지 않습니다."),
        AlarmKind::Unreachable => format!("{other_node}에서 {node}에 연결할 수 없습니다."),
        AlarmKind::CannotReach => format!("{node}에서 {other_node}에 연결할 수 없습니다."),
        AlarmKind::Silent => format!("{node}가 {partitions}에서 {duration} 동안 응답하지 않았습니다."),
        AlarmKind::NoLeaderContact => format!("{node}가 {partitions}의 리더와 통신하지 못합니다."),
        AlarmKind::NoReport => format!("{node}가 상태를 보고하지 않았습니다."),
        AlarmKind::CannotForward => {
            format!("{node}가 {other_node}({subject})로 호출을 전달하지 못합니다. 방화벽, 인증서, 주소를 확인하세요.")
        }
        AlarmKind::ForwardingDenied => {
            format!("{node}가 전달한 호출을 {other_node}가 거부합니다. api.keys_file과 tls.mode를 같게 맞추세요.")
        }
        AlarmKind::BadLink => format!("{other_node}와의 연결이 느리거나 끊겨 {node}가 서비스에서 빠졌습니다."),
        AlarmKind::UnfitNetwork => format!("다른 노드와의 연결이 느리거나 끊겨 {node}가 서비스에서 빠졌습니다."),
        AlarmKind::UnfitCutOff => format!("과반수의 노드와 통신하지 못해 {node}가 서비스에서 빠졌습니다."),
        AlarmKind::UnfitDisk => format!("디스크가 느리거나 멈춰 {node}가 서비스에서 빠졌습니다."),
        AlarmKind::UnfitClock => format!("시계가 맞지 않아 {node}가 서비스에서 빠졌습니다."),
        AlarmKind::DiskHangs => format!("{node}의 디스크가 느리거나 멈췄습니다."),
        AlarmKind::DiskLow => {
            format!("{node}가 쓰기를 거부합니다. 디스크 여유 공간({mib} MiB)이 storage.free_space_min보다 적습니다.")
        }
        AlarmKind::ClockAhead => format!("{node}의 시계가 과반수의 노드보다 {duration} 빠릅니다."),
        AlarmKind::ClockBehind => format!("{node}의 시계가 과반수의 노드보다 {duration} 느립니다."),
        AlarmKind::ClocksDisagree => {
            format!("{node}의 시계가 {other_node}보다 {duration} 느리고, 과반수가 일치하는 시각이 없습니다.")
        }
        AlarmKind::ClockHeld => format!("{partitions}의 시간이 리더인 {node}의 시계를 따르지 않습니다."),
        AlarmKind::GiftKeysDiffer => {
            format!("{node}와 {other_node}의 gift.key_file이 다릅니다. 클러스터의 파일을 설치하세요.")
        }
        AlarmKind::PayloadKeysDiffer => {
            format!("{node}와 {other_node}의 {namespace}.key 파일이 다릅니다. 모든 노드에 같은 파일을 복사하세요.")
        }
        AlarmKind::GiftKeyMissing => {
            format!("{node}의 gift.key_file에 빠진 키가 있습니다. {other_node}에서 복사하세요.")
        }
        AlarmKind::PayloadKeyMissing => {
            format!("{node}에 페이로드 키가 없습니다. {other_node}에서 {namespace}.key 파일을 복사하세요.")
        }
        AlarmKind::NoLinkBase => {
            format!("{node}에 gift.link_base가 없어 선물이 대기 중입니다. 설정한 뒤 재시작하세요.")
        }
        AlarmKind::Overload if namespace.is_empty() => "클러스터가 과부하 상태입니다.".into(),
        AlarmKind::Overload => format!("{namespace} 네임스페이스 때문에 클러스터가 과부하 상태입니다."),
        AlarmKind::NamespaceFillsDisk => {
            format!("{namespace} 네임스페이스가 디스크를 가장 많이({mib} MiB) 차지해 쓰기가 거부됩니다.")
        }
        AlarmKind::ProviderFails => {
            format!("{namespace}: {subject} 호출이 실패하고 있습니다. 계정의 잔액, 한도, 설정을 확인하세요.")
        }
        AlarmKind::GiftsInReview => format!("{namespace}: 검토가 필요한 선물이 {count}건 있습니다."),
        AlarmKind::OrdersInReview => format!("{namespace}: 검토가 필요한 주문이 {count}건 있습니다."),
    }
}
