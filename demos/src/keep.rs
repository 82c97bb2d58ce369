//! The instructions for using a demo's cluster from a browser and from another terminal.

use anyhow::{Context, Result};
use rig::World;

/// Prints to standard error, because standard output may be a JSON document.
pub async fn print_instructions(world: &World, guide: &str) -> Result<()> {
    let node = world.addresses()[0];
    let provider = world.fakes().addr();
    let now = world.clock().now().await?.in_tz("Asia/Seoul")?.strftime("%F %H:%M").to_string();
    let cli = std::path::absolute(harness::binary::find("bosingak")?)?;
    let programs = cli.parent().context("the CLI has no directory")?.to_string_lossy().replace('\'', r"'\''");
    eprintln!(
        r#"
  Console             http://{node}/console/
  Delivered messages  http://{provider}/inbox
  HTTP API            http://{node}/docs

To continue with {guide}, paste this into another terminal:

  export BOSINGAK_ADDRESS={node} PROVIDER=http://{provider}
  export PATH='{programs}':"$PATH"

The clock stands still at {now} in Seoul. `bosingak clock advance 10m` moves it.
Relative times in the CLI's output still count from your machine's clock.
Running until Ctrl-C."#
    );
    Ok(())
}
