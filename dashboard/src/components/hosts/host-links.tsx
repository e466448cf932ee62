import { Link } from '@tanstack/react-router'
import type { ApiHost } from '../../../../src/api/types.ts'
import { addressOf, hostState, useGateways, useHosts } from '../../live/use-hosts.ts'
import { Mark } from '../state.tsx'
import { escapeInvisible } from '../visible-text.ts'

/** A link needs only the gateways' ports, which rarely change. */
const PORTS_EVERY_MS = 60_000

/** Opens a host's site in a new tab. */
export function SiteLink({ host, className, children }: { host: ApiHost; className?: string; children?: string }) {
  const address = addressOf(host, useGateways(PORTS_EVERY_MS).data?.[0])
  if (address === undefined) return null
  return (
    <a className={className ?? 'link'} href={address} target="_blank" rel="noreferrer">
      {children ?? escapeInvisible(host.host)}
    </a>
  )
}

/** Links to the hosts that route to a service. Renders nothing if there are none. */
export function ServiceAddresses({ service }: { service: string }) {
  const hosts = useHosts().data?.filter((host) => host.service === service) ?? []
  if (hosts.length === 0) return null
  return (
    <p className="addresses">
      <span className="muted">Hosts</span>
      <HostLinks names={hosts.map(({ host }) => host)} />
    </p>
  )
}

/** Links to the site of each host, after an icon for its state that links to its details. */
export function HostLinks({ names }: { names: readonly string[] }) {
  const hosts = useHosts().data
  return names.map((name) => {
    const host = hosts?.find((each) => each.host === name)
    if (!host) return <span key={name}>{escapeInvisible(name)}</span>
    return (
      <span key={name} className="state">
        <Link to="/hosts" search={{ host: name }} title={`${hostState(host).word}: view host details`}>
          <Mark tone={hostState(host).tone} />
          <span className="hidden-text">
            {escapeInvisible(name)}: {hostState(host).word}
          </span>
        </Link>
        <SiteLink host={host} />
        {addressOf(host) === undefined && escapeInvisible(name)}
      </span>
    )
  })
}
