import { DeployError } from '../base/errors.ts'
import { defaultHost, parseDefaultDomain } from '../base/net/default-host.ts'
import type { TemplateRequest } from './contract/templates.ts'

export interface TemplateHosts {
  main: string
  /** Returns a further host, such as that of an API or of staging. */
  other(name: string): string
}

/** @throws {P2PError} if there is neither a valid host nor a default domain */
export function templateHosts({ project, host, domain: typed }: TemplateRequest): TemplateHosts {
  const domain = typed === undefined ? undefined : parseDefaultDomain(typed)
  const main = host === undefined ? domain && defaultHost(domain, project) : parseDefaultDomain(host)
  if (main === undefined || host?.includes('*')) {
    const message =
      'The project needs a host such as shop.example. Specify one, or set a domain: p2p hosts default DOMAIN'
    throw new DeployError('P2P_DEPLOY_INVALID', message)
  }
  const [label = ''] = main.split('.')
  const isInDomain = domain !== undefined && main === `${label}.${domain}`
  return { main, other: (name) => (isInDomain ? defaultHost(domain, label, name) : defaultHost(main, name)) }
}
