/*
 * Importing this module moves the process into its own network namespace, which has only loopback. This isolates it from interface changes
 * made by other tests (a browser drops its connections whenever an address is added or removed). Any interfaces it creates disappear when it
 * exits, even after a crash.
 */
import { execFileSync } from 'node:child_process'
import '../../support/shared-network.ts'
import { isLeftOut } from './left-out.ts'

const MARK = 'P2P_TEST_OWN_NETWORK'

function canHaveOne(): boolean {
  return process.platform === 'linux' && process.getuid?.() === 0 && !isLeftOut('network namespaces')
}

if (process.env[MARK] === undefined && canHaveOne()) {
  // Re-execute in place before doing anything else, so that the parent sees no difference.
  process.execve?.(
    '/usr/bin/unshare',
    ['unshare', '--net', process.execPath, ...process.execArgv, ...process.argv.slice(1)],
    { ...process.env, [MARK]: `${process.pid}` },
  )
}
// Child processes inherit the namespace.
if (process.env[MARK] === `${process.pid}`) execFileSync('ip', ['link', 'set', 'lo', 'up'])
