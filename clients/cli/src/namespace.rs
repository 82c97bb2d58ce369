//! `bosingak namespace`: pauses all work of a tenant, or of all tenants.

use clap::Subcommand;
use proto::v1::{ListNamespacesRequest, Namespace, Pause, PauseNamespaceRequest, ResumeNamespaceRequest};

use crate::context::Context;
use crate::failure::Failure;
use crate::json;
use crate::output::remark;
use crate::pause::{self, Stopped};
use crate::table::{Table, clean};

/// What can be done with namespaces.
#[derive(Subcommand)]
pub enum Verb {
    /// Lists the namespaces that have topics or are paused.
    List,
    /// Stops handing out work in all its topics. Payments are not confirmed meanwhile.
    Pause {
        /// Which, or '*' for all.
        name: String,
        #[command(flatten)]
        options: pause::Options,
    },
    /// Ends its pause. Topics with a pause of their own stay paused.
    Resume {
        /// Which, or '*'.
        name: String,
    },
}

pub async fn run(context: &mut Context, verb: Verb) -> Result<u8, Failure> {
    match verb {
        Verb::List => list(context).await?,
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
            return stopped.tell(context, &namespace);
        }
        Verb::Resume { name } => {
            let answer = context.client.send(ResumeNamespaceRequest { namespace: name }).await?;
            show(context, &answer.namespace.unwrap_or_default())?;
        }
    }
    Ok(0)
}

fn show(context: &mut Context, namespace: &Namespace) -> Result<(), Failure> {
    if context.out.is_json() {
        return context.out.message(namespace);
    }
    if namespace.topics == 0 && namespace.name != "*" {
        remark(context.out.format, "this namespace has no topics; check its name with `bosingak namespace list`");
    }
    context.out.line(&format!("{:<16} {}\n{:<16} {}", "NAMESPACE", clean(&namespace.name), "STATE", state(namespace)))
}

async fn list(context: &mut Context) -> Result<(), Failure> {
    let namespaces = context.client.send(ListNamespacesRequest {}).await?.namespaces;
    if context.out.is_json() {
        return context.out.list("namespaces", namespaces.iter().map(json::value).collect::<Result<_, _>>()?, None);
    }
    let mut table = Table::new(&["NAME", "TOPICS", "STATE"]);
    for namespace in &namespaces {
        table.row([namespace.name.clone(), namespace.topics.to_string(), state(namespace)]);
    }
    context.out.table(&table)
}

fn state(namespace: &Namespace) -> String {
    match namespace.pause.clone() {
        None => "running".to_owned(),
        Some(own) if own.namespace == namespace.name => pause::describe(&Pause { namespace: String::new(), ..own }),
        Some(of_all) => pause::describe(&of_all),
    }
}
