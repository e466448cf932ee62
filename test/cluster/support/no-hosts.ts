import assert from 'node:assert/strict'
import type { HostRouter } from '../../../src/deploy/contract/host-steps.ts'

/** The router of a simulated cluster, which has no gateways. */
export const NO_HOSTS: HostRouter = {
  gateways: () => [],
  list: () => [],
  onChange() {},
  find: () => undefined,
  route: () => assert.fail('the simulation has no hosts'),
  deleteCertificates: () => assert.fail('the simulation has no hosts'),
  remove: () => assert.fail('the simulation has no hosts'),
}
