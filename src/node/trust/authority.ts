import type { Component } from '../../base/component.ts'
import { StorageError } from '../../base/errors.ts'
import type { NodeId, NodeRole } from '../../base/cluster/identity.ts'
import { REVOKED_SERIALS_MAX } from '../../base/cluster/member.ts'
import type { Recovery } from '../../base/cluster/recovery.ts'
import { isDiskFull } from '../../base/system/system-errors.ts'
import { createUserServices, TokenIssuer } from '../../access/coordinator/index.ts'
import type { HttpApiNeeds } from '../../api/index.ts'
import type { Gossip } from '../../network/index.ts'
import type { Enrolment, TrustAdmin } from '../../pki/contract/enrolment.ts'
import {
  authoritySource,
  Bans,
  CaRotationDriver,
  AcmeServer,
  CertificateAuthority,
  createChallengeProbes,
  CoordinatorEnrolment,
  followAuthority,
  RevocationLog,
} from '../../pki/coordinator/index.ts'
import type { CertificateSource, CredentialRenewer } from '../../pki/index.ts'
import { systemClock as clock, systemFiles as files, systemRandom as random } from '../../platform/index.ts'
import { createRecovery } from '../../storage/index.ts'
import type { Term } from '../control/term.ts'
import type { ComponentStack } from '../lifecycle.ts'
import { advertisedAddresses } from '../membership/advertised-addresses.ts'
import type { NodeStorage } from '../open-storage.ts'
import type { NodeOptions } from '../options.ts'
import { recallRevocations } from './recall-revocations.ts'
import { readOperatorFile, writeMachineJoinSecret, writeOperatorFile } from './state-files.ts'
import { hash } from 'node:crypto'

/** The part of the control plane that admits nodes and users. It needs only the store, so it can start before the node has a certificate. */
export interface Authority {
  recovery: Recovery
  ca: CertificateAuthority
  enrolment: Enrolment & TrustAdmin
  caRotation: CaRotationDriver
  revocationLog: RevocationLog
  tokenIssuer: TokenIssuer
  people: NonNullable<HttpApiNeeds['people']>
  /** Issues this node's own certificate. */
  source: CertificateSource
  /** Components used by the HTTP API. */
  api: Partial<HttpApiNeeds>
  /** Makes the node's own certificate follow revocations and CA rotations. @returns a function that stops this */
  certify(credentials: CredentialRenewer): () => void
  /** Reapplies revocations that were lost when the coordinator was restored from an older backup. */
  recallRevocations(records: readonly string[]): Promise<void>
  /** Returns a component that keeps revocations, token keys and service accounts in this node's gossip record up to date. */
  publish(gossip: Gossip): Component
  /** Writes the operator credential file, and the join secret for workers on this machine. */
  writeStateFiles(url: string): Promise<void>
}

/** Loads the certificate authority, or creates it on a coordinator's first start, and starts admitting nodes and users. */
export async function startAuthority(
  stack: ComponentStack,
  { store, rootKeyEntry, group }: Term,
  { joinKey: ownJoinKey, storedRole }: NodeStorage,
  { config, log, onEvent }: NodeOptions,
): Promise<Authority> {
  const needs = { store, clock, random, log }
  const isNew = (await store.get('pki/root')) === undefined
  // A second CA would split the cluster.
  if (isNew && (group || storedRole)) {
    const message =
      "The cluster's certificate authority is missing from the store. Restore a backup: p2p storage restore"
    throw new StorageError('P2P_STORAGE_DAMAGED', message)
  }
  const recovery = await stack.start(createRecovery(needs))
  const ca = await stack.start(
    new CertificateAuthority(needs, {
      leafLifetimeMs: config.certificateLifetimeMs,
      // The revocation list is served over plain HTTP. With TLS, a client would have to verify another certificate just to fetch the list
      // (docs/adr/0016-plain-list.md).
      crlUrl: crlUrlAt(advertisedAddresses(config)[0] ?? 'localhost'),
      otherCrlUrls: () => group?.standbyAddresses().map(crlUrlAt) ?? [],
      ...(rootKeyEntry !== undefined && { rootKeyEntry }),
    }),
  )
  if (isNew) onEvent({ type: 'ca-created', fingerprint: ca.trust.ca_fingerprint })
  const hostJoinKey = random.bytes(32)
  const joinKey = group ? group.joinKey : ownJoinKey
  const roleOf = (nodeId: NodeId, current: NodeRole): NodeRole => {
    if (group) return group.roleOf(nodeId, current)
    // The coordinators that an unconfirmed backup names may still be running the cluster.
    return recovery.pendingSinceMs === undefined ? 'worker' : current
  }
  const bans = await stack.start(new Bans({ store, ca }))
  const enrolment = await stack.start(
    new CoordinatorEnrolment(
      { ...needs, ca, bans, recovery, roleOf },
      { hostJoinKey, ...(joinKey && { plotJoinKey: joinKey }) },
    ),
  )
  const revocationLog = new RevocationLog({ ca, bans })
  const caRotation = new CaRotationDriver({ ...needs, ca, nodeId: config.nodeId })
  const acme = await stack.start(new AcmeServer({ ...needs, ca, recovery, probes: createChallengeProbes() }))
  const tokenIssuer = await stack.start(new TokenIssuer({ ...needs, recovery }, { cluster: ca.cluster }))
  const people = await stack.start(
    createUserServices({ ...needs, tokens: tokenIssuer, recovery }, { cluster: ca.cluster }),
  )
  return {
    recovery,
    ca,
    enrolment,
    caRotation,
    revocationLog,
    tokenIssuer,
    people,
    source: authoritySource(ca, config.nodeId),
    api: { tokenIssuer, people, enrolment, trustAdmin: enrolment, caRotation, acme, acmeAdmin: acme.admin },
    certify(credentials) {
      // The coordinator's certificate may have been revoked after the backup was made, in which case workers would reject it.
      if (recovery.pendingSinceMs !== undefined) credentials.renewNow()
      return followAuthority(ca, credentials)
    },
    recallRevocations: (records) => recallRevocations({ ca, bans, recovery, log }, records),
    // The signed gossip record reaches every node within a second.
    publish(gossip) {
      const publishRevocations = (): void => {
        const revokedSerials = revocationLog.update().slice(0, REVOKED_SERIALS_MAX)
        gossip.update({ revokedSerials, revokedCount: revocationLog.count })
      }
      const publishIssuer = (): void => gossip.update({ issuerId: ca.issuingId })
      const publishTokens = (): void => gossip.update({ tokenKeys: tokenIssuer.publicKeys() })
      const publishServiceAccounts = (): void => {
        if (recovery.pendingSinceMs !== undefined) return gossip.update({ programs: [], unlistedAccounts: undefined })

        const unlisted = people.users.serviceAccounts('unlisted')
        gossip.update({
          programs: people.users.serviceAccounts('listed'),
          unlistedAccounts: unlisted.length > 0 ? hash('sha256', JSON.stringify(unlisted)) : undefined,
        })
      }
      const unsubscribe: (() => void)[] = []
      return {
        name: 'authority record',
        async start() {
          for (const publish of [publishRevocations, publishIssuer, publishTokens, publishServiceAccounts]) publish()
          unsubscribe.push(
            ca.revocations.onChange(publishRevocations),
            bans.onChange(publishRevocations),
            ca.onTrustChange(publishIssuer),
            tokenIssuer.onKeysChange(publishTokens),
            people.users.onServiceAccountsChange(publishServiceAccounts),
            recovery.onChange(publishServiceAccounts),
          )
        },
        async stop() {
          for (const stop of unsubscribe.splice(0)) stop()
        },
      }
    },
    async writeStateFiles(url) {
      const { cluster, ca_certificate, ca_fingerprint } = ca.trust
      const secret = { fingerprint: ca_fingerprint, key: hostJoinKey }
      await writeMachineJoinSecret(files, config.stateDirectory, secret).catch((error: unknown) => {
        if (!isDiskFull(error)) throw error
        log.warning(
          'Failed to write local join secret: the disk is full. New workers on this machine need a join token',
        )
      })
      const current = await readOperatorFile(files, config.stateDirectory)
      const credential = await tokenIssuer.ensureOperatorCredential(current?.credential, group && config.nodeId)
      await writeOperatorFile(files, config.stateDirectory, { url, cluster, ca_certificate, credential })
    },
  }
}

function crlUrlAt(address: string): string {
  return `http://${address}/internal/crl`
}
