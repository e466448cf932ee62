import { isForceable, versionText } from '../../../../src/deploy/contract/deployment.ts'
import { Button, Checkbox, NativeSelect, TextInput } from '@mantine/core'
import { useMutation, useQuery, useQueryClient } from '@tanstack/react-query'
import { useState } from 'react'
import type { ApiDeploymentStatus, ApiDeployPlan, ApiDeployRequest } from '../../../../src/api/types.ts'
import { call, messageOf } from '../../api/http.ts'
import { type ButtonStyle, StyledButton } from '../confirm-button.tsx'
import { Dialog } from '../dialog.tsx'
import { ErrorMessage } from '../empty.tsx'
import { formatCount, dateTime } from '../format.ts'
import { type InstanceCount, InstanceCountInput, instanceCountOf, desiredCount } from '../services/instance-count.tsx'
import { escapeInvisible } from '../visible-text.ts'
import { useMayOperate } from '../../live/use-rights.ts'
import { ComparisonTable } from '../comparison.tsx'
import { serviceRows } from './plan-view.tsx'

/** Returns the bundles stored in the cluster, newest first. */
export function useArtifacts() {
  return useQuery({
    queryKey: ['artifacts'],
    queryFn: async ({ signal }) => (await call('GET /api/artifacts', { signal })).artifacts,
  })
}

/** Opens a dialog to deploy a version that is stored in the cluster. Renders nothing for a project's service, whose code only its project replaces. */
export function DeployButton(props: {
  service: string
  status?: ApiDeploymentStatus | undefined
  appearance?: ButtonStyle
  text?: string
  /** Digest of the preselected version. */
  artifact?: string
}) {
  const { service, status, appearance, text = 'Deploy…', artifact } = props
  const [isOpen, setOpen] = useState(false)
  if (!useMayOperate() || status?.deployment.project !== undefined) return null
  return (
    <>
      <StyledButton appearance={appearance} onClick={() => setOpen(true)}>
        {text}
      </StyledButton>
      <Dialog title={`Deploy ${escapeInvisible(service)}`} isOpen={isOpen} onClose={() => setOpen(false)}>
        <DeployForm service={service} status={status} artifact={artifact} onClose={() => setOpen(false)} />
      </Dialog>
    </>
  )
}

/** Form for the version, instance count and permissions, with a preview of the changes. */
export function DeployForm(props: {
  service: string
  status: ApiDeploymentStatus | undefined
  artifact: string | undefined
  onClose: () => void
}) {
  const { service, status, artifact, onClose } = props
  const queries = useQueryClient()
  const artifacts = useArtifacts()
  const retained = (artifacts.data ?? []).filter((one) => one.service === service)
  const [chosen, setChosen] = useState(artifact)
  const [count, setCount] = useState<InstanceCount>(status ? instanceCountOf(status.deployment) : 1)
  const [reason, setReason] = useState('')
  const [isForced, setForced] = useState(false)
  const [allowed, setAllowed] = useState<string>()
  const digest = chosen ?? retained[0]?.digest
  const requested = { artifact: digest, count: desiredCount(count), ...(isForced && { force: true }) }
  const asks = usePlan(service, requested).data?.refusals.find(({ grant }) => grant)?.grant ?? []
  const isNew = asks.length > 0
  const isAllowed = allowed === asks.join()
  // Preview the plan as if the permissions were granted. Nothing is deployed until the user grants them.
  const desired = { ...requested, ...(isNew && { granted: grantOf(asks) }) }
  const plan = usePlan(service, desired)
  const deploying = useMutation({
    mutationFn: () =>
      call('PUT /api/deployments/{service}', {
        params: { service },
        body: { ...desired, ...(reason.trim() !== '' && { reason: reason.trim() }) },
      }),
    onSuccess: () => {
      void queries.invalidateQueries()
      onClose()
    },
  })
  if (artifacts.isPending) return <p className="muted">Loading…</p>
  if (retained.length === 0) {
    return (
      <p className="muted">
        {artifacts.error ? messageOf(artifacts.error) : 'No bundle has been uploaded for this service. '}
        Deploy it from its folder: <code>p2p deploy ./{escapeInvisible(service)}</code>
      </p>
    )
  }
  const refusals = plan.data?.refusals ?? []
  const canForce = isForced || (refusals.length > 0 && refusals.every(isForceable))
  return (
    <form
      className="form"
      onSubmit={(event) => {
        event.preventDefault()
        deploying.mutate()
      }}
    >
      <NativeSelect
        label="Version"
        value={digest}
        onChange={(event) => setChosen(event.currentTarget.value)}
        data={retained.map((one) => ({
          value: one.digest,
          label: `${versionText(one.version)}, uploaded ${dateTime(one.stored_at_ms).slice(0, 16)}${
            one.digest === status?.deployment.artifact ? ' (current)' : ''
          }`,
        }))}
      />
      <InstanceCountInput value={count} onChange={setCount} />
      <TextInput
        label="Reason (shown in the history)"
        value={reason}
        maxLength={500}
        onChange={(event) => setReason(event.currentTarget.value)}
      />
      <div className="note" aria-live="polite">
        <PlanText plan={plan.data} error={plan.error} />
      </div>
      {isNew && (
        <Checkbox
          label={`Allow the service to ${asks.map(askText).join(', ')}`}
          description="The service requests this in its manifest.json. Allow it only if you know why it is needed."
          checked={isAllowed}
          onChange={(event) => setAllowed(event.currentTarget.checked ? asks.join() : undefined)}
        />
      )}
      {canForce && (
        <Checkbox
          label="Force: deploy even if this breaks callers or is a downgrade"
          checked={isForced}
          onChange={(event) => setForced(event.currentTarget.checked)}
        />
      )}
      {deploying.error && <ErrorMessage>{messageOf(deploying.error)}</ErrorMessage>}
      <div className="form-row">
        <Button
          type="submit"
          loading={deploying.isPending}
          disabled={!plan.data || plan.isPlaceholderData || refusals.length > 0 || (isNew && !isAllowed)}
        >
          Deploy
        </Button>
        <Button variant="default" onClick={onClose}>
          Cancel
        </Button>
      </div>
    </form>
  )
}

/** Keeps showing the previous plan while the next one loads. */
function usePlan(service: string, body: ApiDeployRequest) {
  return useQuery({
    queryKey: ['plan', service, body],
    queryFn: () => call('POST /api/deployments/{service}/plan', { params: { service }, body }),
    enabled: body.artifact !== undefined,
    placeholderData: (before) => before,
    staleTime: 0,
  })
}

type GrantedPermissions = ApiDeploymentStatus['deployment']['granted']

/** Converts permissions such as `net` and `write=/var/lib/shop` to the format of a deployment. */
function grantOf(asks: readonly string[]): GrantedPermissions {
  const paths = (kind: string): string[] =>
    asks.filter((ask) => ask.startsWith(`${kind}=`)).map((ask) => ask.slice(kind.length + 1))
  const privileges = asks.filter((ask) => !/^(net|childProcess|subject)$|^(read|write)=/.test(ask))
  return {
    net: asks.includes('net'),
    child_process: asks.includes('childProcess'),
    ...(asks.includes('subject') && { subject: true }),
    ...(privileges.length > 0 && { privileges }),
    read: paths('read'),
    write: paths('write'),
  }
}

function askText(ask: string): string {
  if (ask === 'net') return 'use the network'
  if (ask === 'childProcess') return 'start child processes'
  if (ask === 'subject') return 'make calls on behalf of users'
  return escapeInvisible(ask.replace('=', ' '))
}

/** Previews the changes that a deployment would make. */
function PlanText({ plan, error }: { plan: ApiDeployPlan | undefined; error: unknown }) {
  if (error) return <span className="bad">{messageOf(error)}</span>
  if (!plan) return <span className="muted">Computing changes…</span>
  const { from_version: from, to_version: to, changes, nodes, incompatible, refusals, warnings } = plan
  const rows = from === undefined ? [] : serviceRows(changes, 'the chosen version')
  const touched = nodes.filter((node) => node.from !== node.to || node.replaces)
  return (
    <>
      <p>
        {from === undefined
          ? `${escapeInvisible(to)} (first deployment)`
          : from === to
            ? escapeInvisible(to)
            : `${escapeInvisible(from)} → ${escapeInvisible(to)}`}
        {touched.length > 0
          ? `, on ${formatCount(touched.length, 'node')}: ${touched.map(nodeChange).join(', ')}`
          : changes.length === 0 && ': no changes'}
      </p>
      {rows.length > 0 && <ComparisonTable rows={rows} />}
      {refusals.map(({ message }) => (
        <p key={message} className="bad wrap">
          {escapeInvisible(message)}
        </p>
      ))}
      {incompatible.map(({ method, what, callers }) => (
        <p key={`${method} ${what}`} className="warn wrap">
          {escapeInvisible(method)}: {escapeInvisible(what)} ({escapeInvisible(callers.join(', '))})
        </p>
      ))}
      {warnings.map((warning) => (
        <p key={warning} className="warn wrap">
          {escapeInvisible(warning)}
        </p>
      ))}
    </>
  )
}

function nodeChange({ node_id: node, from, to, replaces }: ApiDeployPlan['nodes'][number]): string {
  const name = escapeInvisible(node)
  if (from === to) return replaces ? `${name} (replace)` : name
  return from === 0 ? `${name} +${to}` : `${name} ${from} → ${to}`
}
