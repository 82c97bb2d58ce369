/** A PostgreSQL server for one test: the one that scripts/install-tools has unpacked, or else that of the system. */

import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readdirSync } from 'node:fs';
import { homedir, machine } from 'node:os';
import { join } from 'node:path';

import pg from 'pg';

import { folder, until } from './support.mjs';

const CACHE = join(process.env.XDG_CACHE_HOME || join(homedir(), '.cache'), 'bosingak');
const UNPACKED = join(process.env.BOSINGAK_DATABASES || join(CACHE, 'databases'), 'postgresql');
const NOBODY = 65534;

/** Starts the server until the end of the test `t`. Returns a connection, and the variables for further ones. */
export async function postgresql(t) {
  // TMPDIR may be private, or too long for the path of a socket.
  const home = folder('/tmp');
  // PostgreSQL does not run as root, and another user cannot enter root's cache.
  const user = process.getuid() === 0 ? { uid: NOBODY, gid: NOBODY } : {};
  const root = existsSync(UNPACKED) ? join(home, 'programs') : '/';
  if (root !== '/') execFileSync('cp', ['-R', UNPACKED, root]);
  if (user.uid) execFileSync('chown', ['-hR', `${NOBODY}`, home]);
  const versions = join(root, 'usr/lib/postgresql');
  const folders = readdirSync(versions).map((version) => join(versions, version, 'bin'));
  const bin = folders.find((one) => existsSync(join(one, 'initdb')));
  const libraries = ['lib', 'usr/lib'].map((path) => join(root, path, `${machine()}-linux-gnu`));
  const options = { ...user, cwd: home, env: { LD_LIBRARY_PATH: libraries.join(':') } };

  execFileSync(join(bin, 'initdb'), ['-Ddata', '--username=postgres', '--auth=trust', '--no-sync'], options);
  const flags = ['-Ddata', '--listen_addresses=', `--unix_socket_directories=${home}`, '--fsync=off', '--jit=off'];
  const server = spawn(join(bin, 'postgres'), flags, options);
  const closed = once(server, 'close');
  let log = '';
  server.stderr.on('data', (chunk) => (log += chunk));
  const db = new pg.Client({ host: home, port: 5432, user: 'postgres', database: 'postgres' });
  t.after(() => db.end().then(() => server.kill('SIGINT') && closed));
  await until(() => log.includes('ready to accept connections'));
  await db.connect();
  return { db, variables: { PGHOST: home, PGUSER: 'postgres' } };
}
