//! `bosingak namespace`: manages the quotas, payload encryption and pause of a namespace.

use clap::Subcommand;
use proto::v1::{
    ListNamespacesRequest, Namespace, Pause, PauseNamespaceRequest, ResourceUsage, ResumeNamespaceRequest,
    UpdateNamespaceRequest,
};

use crate::common::Context;
use crate::common::duration;
use crate::common::failure::Failure;
use crate::common::output::print_note;
use crate::common::table::{Table, escape_controls};
use crate::configuration::export;
use crate::scheduling::pause::{self, PauseProgress};

#[derive(Subcommand)]
pub enum NamespaceSubcommand {
    /// Lists the namespaces with their quotas, their usage in the last minute, and their space on all disks.
    List,
    /// Changes the quotas or the payload encryption of a namespace. Omitted settings keep their values.
    Update(UpdateOptions),
    /// Prints the quotas, topics, calendars and series of a namespace, as a file for `bosingak apply`.
    Export(export::ExportOptions),
    /// Stops dispatching in all topics of a namespace. Payments are not confirmed during the pause.
    ///
    /// Operator alerts are still delivered.
    Pause {
        /// The name of the namespace, or '*' for all.
        name: String,
        #[command(flatten)]
        options: pause::PauseOptions,
    },
    /// Resumes a namespace. Topics that were paused individually stay paused.
    Resume {
        /// The name of the namespace, or '*' to end the pause of all namespaces.
        name: String,
    },
}

#[derive(clap::Args)]
pub struct UpdateOptions {
    /// The name of the namespace.
    name: String,
    /// Rejects new triggers while this many have not ended; 0 means no limit.
    #[arg(long, value_name = "N", value_parser = parse_limit::<u64>)]
    pending_max: Option<u64>,
    /// The limit of new triggers per second, at most 1,000,000; 0 means no limit.
    #[arg(long, value_name = "N", value_parser = parse_limit::<u32>)]
    schedules_per_second: Option<u32>,
    /// Encrypts new payloads with the last key in NAME.key, in the nodes' payload.key_directory.
    #[arg(long, conflicts_with = "not_sealed")]
    sealed: bool,
    /// Stores new payloads unencrypted. Encrypted payloads stay encrypted.
    #[arg(long)]
    not_sealed: bool,
}

fn parse_limit<T: TryFrom<u64>>(text: &str) -> Result<T, &'static str> {
    let number = input::number::parse_whole(text).ok_or("expected a whole number such as 2000, or 0 for unlimited")?;
    T::try_from(number).map_err(|_| "expected a smaller number")
}

/// Runs the subcommand, and returns its exit code.
pub async fn run(context: &mut Context, subcommand: NamespaceSubcommand) -> Result<u8, Failure> {
    match subcommand {
        NamespaceSubcommand::List => list(context).await?,
        NamespaceSubcommand::Update(options) => update(context, options).await?,
        NamespaceSubcommand::Export(options) => export::run(context, options).await?,
        NamespaceSubcommand::Pause { name, options } => {
            let response =
                context.client.send(PauseNamespaceRequest { namespace: name.clone(), reason: options.reason }).await?;
            let mut progress = PauseProgress {
                outstanding_deliveries: response.outstanding,
                unconfirmed_partitions: response.unconfirmed,
            };
            if options.wait {
                // The empty topic name selects all topics of the namespace.
                progress.wait_for_outstanding_deliveries(context, &name, "").await?;
            }
            let namespace = response.namespace.unwrap_or_default();
            if !context.out.is_json() {
                print_namespace(context, &namespace)?;
            }
            return progress.print_with_exit_code(context, &namespace);
        }
        NamespaceSubcommand::Resume { name } => {
            let response = context.client.send(ResumeNamespaceRequest { namespace: name }).await?;
            let namespace = response.namespace.unwrap_or_default();
            print_namespace(context, &namespace)?;
            return pause::warn_of_unconfirmed_resume(context, &namespace.unconfirmed);
        }
    }
    Ok(0)
}

async fn update(context: &mut Context, options: UpdateOptions) -> Result<(), Failure> {
    let request = UpdateNamespaceRequest {
        namespace: options.name,
        pending_max: options.pending_max,
        schedules_per_second: options.schedules_per_second,
        sealed: (options.sealed || options.not_sealed).then_some(options.sealed),
    };
    let namespace = context.client.send(request).await?.namespace.unwrap_or_default();
    let mut line = format!("{}: {} pending", escape_controls(&namespace.name), format_pending(&namespace));
    if namespace.schedules_per_second > 0 {
        line += &format!(", at most {} schedules per second", namespace.schedules_per_second);
    }
    if namespace.sealed {
        line += ", new payloads are sealed";
    }
    context.out.print_json_or_line(&namespace, &line)
}

fn format_pending(namespace: &Namespace) -> String {
    match namespace.pending_max {
        0 => namespace.pending.to_string(),
        max => format!("{} of {max}", namespace.pending),
    }
}

fn print_namespace(context: &mut Context, namespace: &Namespace) -> Result<(), Failure> {
    if context.out.is_json() {
        return context.out.write_as_json(namespace);
    }
    // `unconfirmed` lists the partitions that did not respond. With any of them, the count of topics is incomplete.
    if namespace.topics == 0 && namespace.name != "*" && namespace.unconfirmed.is_empty() {
        print_note(context.out.format, "this namespace has no topics; check its name with `bosingak namespace list`");
    }
    context.out.write_line(&format!(
        "{:<16} {}\n{:<16} {}",
        "NAMESPACE",
        escape_controls(&namespace.name),
        "STATE",
        describe_pause_state(namespace)
    ))
}

async fn list(context: &mut Context) -> Result<(), Failure> {
    let namespaces = context.client.send(ListNamespacesRequest { with_usage: true }).await?.namespaces;
    if namespaces.iter().any(|namespace| namespace.usage.is_some_and(|usage| usage.partial)) {
        print_note(context.out.format, "the usage is incomplete, because a node did not respond");
    }
    context.out.print_json_or_table("namespaces", &namespaces, table)
}

fn table(namespaces: &[Namespace]) -> Table {
    let mut table = Table::new(&[
        "NAME",
        "TOPICS",
        "PENDING",
        "PER SECOND",
        "SEALED",
        "STATE",
        "CALLS/MIN",
        "WRITTEN/MIN",
        "READING/MIN",
        "WAITING/MIN",
        "REJECTED/MIN",
        "STORED",
        "DEAD LETTERS",
    ]);
    for namespace in namespaces {
        let rate = match namespace.schedules_per_second {
            0 => "unlimited".to_owned(),
            max => format!("{} of {max}", namespace.schedules_per_second_used),
        };
        let sealed = if namespace.sealed { "yes" } else { "no" }.to_owned();
        let [calls, written, reading, waiting, rejected, stored, dead_letters] =
            usage_cells(namespace.usage.unwrap_or_default());
        table.add_row([
            namespace.name.clone(),
            namespace.topics.to_string(),
            format_pending(namespace),
            rate,
            sealed,
            describe_pause_state(namespace),
            calls,
            written,
            reading,
            waiting,
            rejected,
            stored,
            dead_letters,
        ]);
    }
    table
}

/// Marks a lower bound with `+`.
fn usage_cells(usage: ResourceUsage) -> [String; 7] {
    let seconds = |time| format!("{:.1}s", duration::from_proto(time).unwrap_or_default().as_secs_f64());
    let mebibytes = |bytes: u64| format!("{:.1}MiB", bytes as f64 / f64::from(1 << 20));
    let cells = [
        usage.calls.to_string(),
        mebibytes(usage.written_bytes),
        seconds(usage.read_time),
        seconds(usage.wait_time),
        usage.rejections.to_string(),
        mebibytes(usage.stored_bytes),
        mebibytes(usage.dead_letter_bytes),
    ];
    cells.map(|cell| if usage.partial { cell + "+" } else { cell })
}

fn describe_pause_state(namespace: &Namespace) -> String {
    match namespace.pause.clone() {
        None => "running".to_owned(),
        Some(own_pause) if own_pause.namespace == namespace.name => {
            // The empty name leaves out "with namespace NAME", which the output already shows.
            pause::describe(&Pause { namespace: String::new(), ..own_pause })
        }
        Some(global_pause) => pause::describe(&global_pause),
    }
}
