import type { Component } from '../../base/component.ts'
import type { RevocationList } from '../../base/secrets/credentials.ts'
import { Listeners } from '../../base/async/listeners.ts'
import { createMemberRevocations, type Gossip, type MemberRevocations } from '../../network/index.ts'
import { createWorkerCredentials, type CredentialRenewer } from '../../pki/index.ts'
import { systemClock as clock, systemFiles as files, systemRandom as random } from '../../platform/index.ts'
import { dialUnverified } from '../../transport/index.ts'
import type { Control } from '../control/control.ts'
import type { ComponentStack } from '../lifecycle.ts'
import { loadKnownCoordinators } from '../membership/known-coordinators.ts'
import type { NodeStorage } from '../open-storage.ts'
import type { NodeOptions } from '../options.ts'
import type { Authority } from './authority.ts'
import { createCaFollower } from './ca-follower.ts'
import { identityOptions } from './identity-options.ts'
import { type AskCoordinator, createRevocationSource } from './revocation-source.ts'
import { createRevocationSaver, loadRevocations } from './saved-revocations.ts'
import { findMachineJoinSecret } from './state-files.ts'

/** The node's credentials and revocation list. */
export interface Trust {
  credentials: CredentialRenewer
  revocations: RevocationList
  /** Returns the coordinators' `host:port` addresses, configured addresses first. */
  coordinators: () => readonly string[]
  /** Creates the components that apply the leader's revocations and CA rotations. */
  follow: (gossip: Gossip, ask: AskCoordinator) => Component[]
}

/**
 * Establishes the node's identity. The leader issues its own certificate. Any other node loads its certificate or enrols, which may block
 * until a user approves it.
 */
export async function establishTrust(
  stack: ComponentStack,
  { vault: { store }, joinKey, role, storedRole }: NodeStorage,
  control: Control,
  { config, joinToken, log, onEvent }: NodeOptions,
): Promise<Trust> {
  const followed = createMemberRevocations(await loadRevocations(store))
  await stack.start(createRevocationSaver({ store, clock, revocations: followed, log }))
  const coordinators = await loadKnownCoordinators(store, log)
  const credentials = await stack.start(
    createWorkerCredentials(
      { store, clock, random, log, dial: dialUnverified, ownAuthority: () => control.authority?.source },
      {
        nodeId: config.nodeId,
        role,
        ...identityOptions(config),
        ...(storedRole && { entries: storedRole.entries, hasVariableRole: true }),
        coordinatorAddresses: config.coordinatorAddresses,
        knownCoordinators: () => coordinators.addresses(),
        hostJoinSecret: () => findMachineJoinSecret(files, config.stateDirectory),
        challengePort: config.challengePort,
        challengeAddress: config.bindAddress,
        ...(joinToken !== undefined && config.role === 'worker' && { join: { token: joinToken } }),
        ...(joinKey && { plotJoinKey: joinKey }),
        onWaiting: onEvent,
      },
    ),
  )
  // The node was stopped between its removal from the coordinators and the renewal that follows.
  if (storedRole?.role === 'worker' && credentials.identity().role !== 'worker') credentials.renewNow()
  const checkOwnCertificate = (): void => {
    const { serial } = credentials.certificate()
    // The leader replaces its own certificate without asking anyone.
    if (control.authority || !followed.isRevoked(serial)) return
    credentials.notAccepted({ reason: `certificate ${serial} has been revoked` })
  }
  followed.onChange(checkOwnCertificate)
  checkOwnCertificate()
  return {
    credentials,
    revocations: followOwnAuthority(control, credentials, followed),
    coordinators: () => [...config.coordinatorAddresses, ...coordinators.addresses()],
    follow: (gossip, ask) => [
      followed.follow(gossip, createRevocationSource({ store, clock, log, ask })),
      coordinators.follow(gossip),
      createCaFollower({ membership: gossip, credentials }),
    ],
  }
}

/**
 * Connects the node's credentials to its own CA whenever it has one.
 * @returns the revocations that the node has learnt from leaders, combined with those of its own CA
 */
function followOwnAuthority(
  control: Control,
  credentials: CredentialRenewer,
  followed: MemberRevocations,
): RevocationList {
  const listeners = new Listeners()
  let current: Authority | undefined
  let own: RevocationList | undefined
  let unsubscribe: (() => void)[] = []

  function update(): void {
    const { authority, term } = control
    if (authority === current) return
    current = authority
    for (const stop of unsubscribe.splice(0)) stop()
    // The list of the last term stays in use, because a revocation is never undone.
    if (!authority) return
    const { ca } = authority
    own = ca.revocations
    const onRevoked = (): void => {
      // This node may next start as a standby, without a CA to ask.
      if (term?.group) followed.learn(ca.revokedSerials())
      listeners.emit()
    }
    unsubscribe = [authority.certify(credentials), own.onChange(onRevoked)]
    onRevoked()
  }

  followed.onChange(() => listeners.emit())
  control.onChange(update)
  update()
  return {
    isRevoked: (serial) => followed.isRevoked(serial) || own?.isRevoked(serial) === true,
    onChange: (listener) => listeners.add(listener),
  }
}
