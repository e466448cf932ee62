const HAS_SCHEME = /^\w+:\/\//

/** The options of undici's `EnvHttpProxyAgent`. An empty string means none, and keeps the agent from reading the variable itself. */
export interface ProxySettings {
  httpProxy: ''
  httpsProxy: string
  noProxy: string
}

/** Reads `HTTPS_PROXY` and `NO_PROXY` as curl does: the lower-case name wins, and the scheme defaults to HTTP. The URL is not checked. */
export function proxySettings(environment: Readonly<Record<string, string | undefined>>): ProxySettings {
  const written = environment['https_proxy'] || environment['HTTPS_PROXY'] || ''
  const httpsProxy = written === '' || HAS_SCHEME.test(written) ? written : `http://${written}`
  const noProxy = environment['no_proxy'] || environment['NO_PROXY'] || ''
  return { httpProxy: '', httpsProxy, noProxy }
}
