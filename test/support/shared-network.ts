/*
 * Importing this module marks the network namespace in which the tests were started. A node that runs there as root leaves the firewall alone,
 * because that is the firewall of a developer's machine. A node in a namespace that a test has created behaves as on a server.
 */
import { readlinkSync } from 'node:fs'

if (process.platform === 'linux') process.env['P2P_TEST_SHARED_NETWORK'] ??= readlinkSync('/proc/self/ns/net')

/** Add this to an environment that does not inherit the test's. */
export const SHARED_NETWORK = { P2P_TEST_SHARED_NETWORK: process.env['P2P_TEST_SHARED_NETWORK'] ?? '' }
