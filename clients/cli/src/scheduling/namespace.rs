//! `bosingak namespace`: manages the quotas, payload encryption and pause of a namespace.

use clap::Subcommand;
use proto::v1::{
    ListNamespacesRequest, Namespace, Pause, PauseNamespaceRequest, ResumeNamespaceRequest, UpdateNamespaceRequest,
};

use crate::common::context::Context;
use crate::common::failure::Failure;
use crate::common::output::remark;
use crate::common::table::{Table, clean};
use crate::scheduling::pause::{self, Stopped};

#[derive(Subcommand)]
pub enum Verb {
    /// Lists the namespaces with their quotas and usage.
    List,
    /// Changes the quotas or the payload encryption of a namespace. Omitted settings keep their values.
    Update(Update),
    /// Stops dispatching in all topics of a namespace. Payments are not confirmed during the pause.
    ///
    /// Operator alerts are still delivered.
    Pause {
        /// The name of the namespace, or '*' for all.
        name: String,
        #[command(flatten)]
        options: pause::Options,
    },
    /// Resumes a namespace. Topics that were paused individually stay paused.
    Resume {
        /// The name of the namespace, or '*' to end the pause of all namespaces.
        name: String,
    },
}

#[derive(clap::Args)]
pub struct Update {
    /// The name of the namespace.
    name: String,
    /// Rejects new triggers while this many have not ended; 0 means no limit.
    #[arg(long, value_name = "N", value_parser = count::<u64>)]
    pending_max: Option<u64>,
    /// The limit of new triggers per second, at most 1,000,000; 0 means no limit.
    #[arg(long, value_name = "N", value_parser = count::<u32>)]
    schedules_per_second: Option<u32>,
    /// Encrypts new payloads with the key in NAME.key, in the nodes' payload.key_directory.
    #[arg(long, conflicts_with = "not_sealed")]
    sealed: bool,
    /// Stores new payloads unencrypted. Encrypted payloads stay encrypted.
    #[arg(long)]
    not_sealed: bool,
}

fn count<T: TryFrom<u64>>(text: &str) -> Result<T, &'static str> {
    let number = input::number::whole(text).ok_or("expected a whole number such as 2000, or 0 for unlimited")?;
    T::try_from(number).map_err(|_| "expected a smaller number")
}

pub async fn run(context: &mut Context, verb: Verb) -> Result<u8, Failure> {
    match verb {
        Verb::List => list(context).await?,
        Verb::Update(wanted) => update(context, wanted).await?,
        Verb::Pause { name, options } => {
            let answer =
                context.client.send(PauseNamespaceRequest { namespace: name.clone(), reason: options.reason }).await?;
            let mut stopped = Stopped { outstanding: Some(answer.outstanding), unconfirmed: answer.unconfirmed };
            if options.wait {
                stopped.wait(context, &name, "").await?;
            }
            let namespace = answer.namespace.unwrap_or_default();
            if !context.out.is_json() {
                show(context, &namespace)?;
            }
            return stopped.print(context, &namespace);
        }
        Verb::Resume { name } => {
            let answer = context.client.send(ResumeNamespaceRequest { namespace: name }).await?;
            let namespace = answer.namespace.unwrap_or_default();
            show(context, &namespace)?;
            return pause::resumed(context, &namespace.unconfirmed);
        }
    }
    Ok(0)
}

async fn update(context: &mut Context, wanted: Update) -> Result<(), Failure> {
    let request = UpdateNamespaceRequest {
        namespace: wanted.name,
        pending_max: wanted.pending_max,
        schedules_per_second: wanted.schedules_per_second,
        sealed: (wanted.sealed || wanted.not_sealed).then_some(wanted.sealed),
    };
    let namespace = context.client.send(request).await?.namespace.unwrap_or_default();
    let mut line = format!("{}: {} pending", clean(&namespace.name), pending(&namespace));
    if namespace.schedules_per_second > 0 {
        line += &format!(", at most {} schedules per second", namespace.schedules_per_second);
    }
    if namespace.sealed {
        line += ", new payloads are sealed";
    }
    context.out.print(&namespace, &line)
}

fn pending(namespace: &Namespace) -> String {
    match namespace.pending_max {
        0 => namespace.pending.to_string(),
        max => format!("{} of {max}", namespace.pending),
    }
}

fn show(context: &mut Context, namespace: &Namespace) -> Result<(), Failure> {
    if context.out.is_json() {
        return context.out.message(namespace);
    }
    if namespace.topics == 0 && namespace.name != "*" && namespace.unconfirmed.is_empty() {
        remark(context.out.format, "this namespace has no topics; check its name with `bosingak namespace list`");
    }
    context.out.line(&format!("{:<16} {}\n{:<16} {}", "NAMESPACE", clean(&namespace.name), "STATE", state(namespace)))
}

async fn list(context: &mut Context) -> Result<(), Failure> {
    let namespaces = context.client.send(ListNamespacesRequest {}).await?.namespaces;
    context.out.print_list("namespaces", &namespaces, table)
}

fn table(namespaces: &[Namespace]) -> Table {
    let mut table = Table::new(&["NAME", "TOPICS", "PENDING", "PER SECOND", "SEALED", "STATE"]);
    for namespace in namespaces {
        let rate = match namespace.schedules_per_second {
            0 => "unlimited".to_owned(),
            max => format!("{} of {max}", namespace.schedules_per_second_used),
        };
        let sealed = if namespace.sealed { "yes" } else { "no" }.to_owned();
        table.row([
            namespace.name.clone(),
            namespace.topics.to_string(),
            pending(namespace),
            rate,
            sealed,
            state(namespace),
        ]);
    }
    table
}

fn state(namespace: &Namespace) -> String {
    match namespace.pause.clone() {
        None => "running".to_owned(),
        Some(own) if own.namespace == namespace.name => pause::describe(&Pause { namespace: String::new(), ..own }),
        Some(of_all) => pause::describe(&of_all),
    }
}
