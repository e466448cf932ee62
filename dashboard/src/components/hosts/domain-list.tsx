import { useQuery } from '@tanstack/react-query'
import { Link } from '@tanstack/react-router'
import type { ApiHost, ApiResult } from '../../../../src/api/types.ts'
import { call, messageOf } from '../../api/http.ts'
import { hostState } from '../../live/use-hosts.ts'
import { useMayChangeHost, useMayOperate } from '../../live/use-rights.ts'
import { Advice } from '../alerts/advice.tsx'
import { StyledButton } from '../confirm-button.tsx'
import { State } from '../state.tsx'
import { escapeInvisible } from '../visible-text.ts'
import { HostButton } from './host-form.tsx'
import { CertificateText, HostTarget } from './host-view.tsx'
import { RemoveHostButton } from './remove-host.tsx'

type Finding = ApiResult<'GET /api/hosts/{host}/check'>['findings'][number]

const RECHECK_MS = 30_000
/** Each check makes the coordinator contact other machines, so only the newest hosts are checked without a click. */
const AUTOMATIC_CHECKS_MAX = 5
const DNS_WORDS: Partial<Record<Finding['subject'], string>> = {
  gateways: 'DNS not checked',
  dns: 'DNS not ready',
  port: 'DNS does not reach a gateway',
}

/** Lists hosts with the state of their DNS records and certificates, and what is left to do. */
export function DomainList({ hosts }: { hosts: readonly ApiHost[] }) {
  const newest = hosts.toSorted((a, b) => b.set_at_ms - a.set_at_ms).slice(0, AUTOMATIC_CHECKS_MAX)
  return (
    <ul className="domains">
      {hosts.map((host) => (
        <Domain key={host.host} host={host} isChecked={newest.includes(host)} />
      ))}
    </ul>
  )
}

const firstFailure = (findings: Finding[] = []): Finding | undefined =>
  findings.find(({ subject, is_fine: isFine }) => !isFine && subject !== 'service')

function Domain({ host, isChecked }: { host: ApiHost; isChecked: boolean }) {
  const { host: name, certificate } = host
  const mayCheck = [useMayOperate(host), useMayChangeHost(host)].includes(true)
  const { data, error, isFetching, refetch } = useQuery({
    queryKey: ['host-check', name, certificate?.is_public],
    queryFn: async ({ signal }) =>
      (await call('GET /api/hosts/{host}/check', { params: { host: name }, signal })).findings,
    enabled: mayCheck && isChecked,
    staleTime: RECHECK_MS,
    refetchInterval: ({ state }) => (state.error || firstFailure(state.data) ? RECHECK_MS : false),
  })
  const failure = firstFailure(data)
  const dnsFailure = failure && DNS_WORDS[failure.subject]
  const isTrusted = certificate?.is_public && failure?.subject !== 'certificate'
  return (
    <li className="domain">
      <div className="wrap">
        <Link className="name" to="/hosts" search={{ host: name }}>
          {escapeInvisible(name)}
        </Link>
        <p className="muted small">
          {host.redirect === undefined ? 'Routes' : 'Redirects'} to <HostTarget host={host} />
        </p>
        {hostState(host).tone !== 'ok' && <State {...hostState(host)} />}
      </div>
      <div>
        {data && !error ? (
          <State tone={dnsFailure ? 'warn' : 'ok'} word={dnsFailure ?? 'DNS ready'} />
        ) : (
          <State tone={isFetching ? 'busy' : 'off'} word={isFetching ? 'Checking DNS…' : 'DNS not checked'} />
        )}
        <p className="domain-note">
          {mayCheck
            ? escapeInvisible(
                data?.find(({ subject, is_fine: isFine }) => subject === 'dns' && isFine)?.text.replace(/^\S+ /, '') ??
                  '',
              )
            : 'operators can check it'}
        </p>
      </div>
      <div>
        {certificate ? (
          <State tone={isTrusted ? 'ok' : 'warn'} word={isTrusted ? 'Certificate ready' : 'Certificate not ready'} />
        ) : (
          <State tone="off" word="No certificate" />
        )}
        <p className="domain-note">
          <CertificateText certificate={certificate} />
        </p>
      </div>
      <div className="addresses">
        {mayCheck && (
          <StyledButton appearance="link" isDisabled={isFetching} onClick={() => void refetch()}>
            {isFetching ? 'Checking…' : 'Check'}
          </StyledButton>
        )}
        <HostButton host={host} appearance="link" />
        <RemoveHostButton host={host} appearance="quiet" />
      </div>
      {host.dns?.problem !== undefined ? (
        <p className="note note-warn">
          <Advice text={host.dns.problem} />
        </p>
      ) : error ? (
        <p className="note">The check failed: {messageOf(error)}</p>
      ) : (
        failure && (
          <p className="note note-warn">
            {escapeInvisible(failure.text)}. <Advice text={failure.remedy ?? ''} />
          </p>
        )
      )}
    </li>
  )
}
