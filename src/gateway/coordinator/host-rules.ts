import { isIP } from 'node:net'
import { RpcError } from '../../base/errors.ts'
import { isAddressRange } from '../address-ranges.ts'
import type { Host } from '../contract/gateway-admin.ts'
import { isDashboard } from '../dashboard-host.ts'
import { formatHost } from '../host-name.ts'
import { RANGES_MAX } from '../contract/host-schemas.ts'

/** Options that apply only to hosts that route to a service, with their flag names. */
const SERVICE_OPTIONS = {
  stripPrefix: 'strip-prefix',
  port: 'port',
  sticky: 'sticky',
  compress: 'compress',
  grpc: 'grpc',
}
/** Hop-by-hop and body framing headers. */
const RESERVED_HEADER =
  /^(?:connection|keep-alive|proxy-connection|te|trailer|transfer-encoding|upgrade|http2-settings|content-(?:length|encoding|range))$/i
const HEADERS_LENGTH_MAX = 8_192

/**
 * Validates a host's options and checks for conflicts with other hosts.
 * @param others all other hosts
 * @throws {RpcError} P2P_GATEWAY_HOST_INVALID with a suggested fix
 */
export function validateHost(host: Host, others: readonly Host[], isBucket = false): void {
  const problem =
    (isDashboard(host) ? dashboardProblem(host, others) : (loginProblem(host) ?? neighbourProblem(host, others))) ??
    optionProblem(host, isBucket) ??
    allowProblem(host) ??
    denyProblem(host) ??
    headerProblem(host)
  if (problem === undefined) return
  throw new RpcError('P2P_GATEWAY_HOST_INVALID', problem, { host: formatHost(host) })
}

function optionProblem(host: Host, isBucket: boolean): string | undefined {
  const shown = formatHost(host)
  const flags = Object.entries(SERVICE_OPTIONS).flatMap(([key, flag]) => (host[key as keyof Host] ? flag : []))
  if (flags.length > 0 && (host.redirect !== undefined || isDashboard(host) || isBucket)) {
    const other = isBucket ? 'a bucket' : 'a redirect'
    const [on, off] = ['--', '--no-'].map((prefix) => flags.map((flag) => prefix + flag).join(' '))
    return `${on} cannot be used with ${isDashboard(host) ? 'the dashboard' : other}; run the command for ${shown} with ${off}`
  }
  if (isBucket && (host.path !== '/' || host.name.startsWith('*'))) {
    return `${host.service} is a bucket, so it needs a hostname of its own, without a path or wildcard`
  }
  if (host.stripPrefix && host.path === '/') {
    return `${shown} has no path to strip; use --strip-prefix on a host with a path, such as ${shown}/api`
  }
  if (host.port !== undefined && !/^[a-z_][\w.-]*$/i.test(host.port)) {
    return `Invalid port name "${host.port}": --port takes a name from "ports" in the service's manifest, such as console`
  }
  return undefined
}

function allowProblem({ allow = [] }: Host): string | undefined {
  const invalid = allow.find((range) => !isAddressRange(range))
  if (invalid === undefined) return undefined
  return `Invalid address range "${invalid}": each --allow takes one address or range, such as 203.0.113.7, 10.0.0.0/8 or 2001:db8::/32`
}

function denyProblem({ deny = [], fileRules }: Host): string | undefined {
  const invalid = [...deny, ...(fileRules?.deny ?? [])].find((range) => !isAddressRange(range))
  if (invalid !== undefined)
    return `Cannot deny "${invalid}": each entry must be one address or range, such as 203.0.113.7, 10.0.0.0/8 or 2001:db8::/32`

  if (deny.length <= RANGES_MAX) return undefined
  return `A host can deny at most ${RANGES_MAX} addresses or ranges. Remove some with --undeny, or use wider ranges or --rate-limit`
}

function headerProblem({ headers = [] }: Host): string | undefined {
  const seen = new Set<string>()
  for (const { name, value } of headers) {
    if (!/^[\w!#$%&'*+.^`|~-]+$/.test(name)) {
      return `Invalid header name ${JSON.stringify(name)}: use the form --header 'X-Frame-Options: DENY'`
    }
    if (RESERVED_HEADER.test(name)) {
      return `Cannot set the ${name} header: the gateway manages connection and body encoding headers. Remove that --header`
    }
    if (name.toLowerCase() === 'set-cookie') {
      return `Cannot set the ${name} header: it would replace the service's own cookies. Set cookies in the service and remove that --header`
    }
    if (/[^ -~]/.test(value) || value !== value.trim()) {
      return `Invalid value for header ${name}: use printable ASCII on one line, without leading or trailing spaces`
    }
    if (seen.has(name.toLowerCase())) return `Duplicate header ${name}. Specify it once, with comma-separated values`
    seen.add(name.toLowerCase())
  }
  const length = headers.reduce((sum, { name, value }) => sum + name.length + value.length, 0)
  if (length <= HEADERS_LENGTH_MAX) return undefined
  return `Headers are too long: ${length} characters (limit ${HEADERS_LENGTH_MAX}). Set long headers in the service instead`
}

function loginProblem({ name, path, redirect, login }: Host): string | undefined {
  if (login === undefined) return undefined
  const host = formatHost({ name, path })
  if (path !== '/') {
    return `A login must cover the whole hostname, because pages on the same hostname can read each other's content. Run: p2p hosts set ${name} --login ${login}`
  }
  if (isIP(name) !== 0) {
    return `${host} is an IP address, which cannot have a certificate. A login needs a hostname such as tool.example`
  }
  if (redirect === undefined) return undefined
  const remedy = `Remove the login: p2p hosts set ${host} --login none --redirect ${redirect}`
  return `${host} has a login, which would not protect the redirect target. ${remedy}`
}

function dashboardProblem({ name, path, login, passwordHash }: Host, others: readonly Host[]): string | undefined {
  if (path !== '/' || isIP(name) !== 0 || name.startsWith('*')) {
    return 'The dashboard needs its own hostname, without a path or wildcard: p2p hosts set p2p.example --service dashboard'
  }
  if (login !== undefined || passwordHash !== undefined) {
    return `The dashboard has its own login. Remove the extra login or password: p2p hosts set ${name} --login none --no-password`
  }
  const neighbour = others.find((other) => other.name === name)
  return (
    neighbour &&
    `The dashboard cannot share its hostname with ${formatHost(neighbour)}, whose pages could act as any user who is signed in`
  )
}

function neighbourProblem({ name }: Host, others: readonly Host[]): string | undefined {
  if (!others.some((other) => other.name === name && isDashboard(other))) return undefined
  return `${name} serves the dashboard, and any other page on that hostname could use its sessions. Choose another hostname`
}
