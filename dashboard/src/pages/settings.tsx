import { Button, TextInput } from '@mantine/core'
import { useMutation, useQuery, useQueryClient } from '@tanstack/react-query'
import { Link } from '@tanstack/react-router'
import { type FormEvent, useState } from 'react'
import type { ApiAccount } from '../../../src/api/types.ts'
import { call, messageOf } from '../api/http.ts'
import { PageHeader } from '../components/page-header.tsx'
import { ConfirmButton } from '../components/confirm-button.tsx'
import { CurrentPassword } from '../components/sign-in/current-password.tsx'
import { DataTable } from '../components/data-table.tsx'
import { ErrorMessage } from '../components/empty.tsx'
import { NewPassword } from '../components/sign-in/new-password.tsx'
import { Passkeys } from '../components/sign-in/passkeys.tsx'
import { QrCode } from '../components/sign-in/qr-code.tsx'
import { Section } from '../components/section.tsx'
import { Ago } from '../components/time.tsx'
import { useLive } from '../live/use-live.ts'
import { grantText } from '../../../src/base/cluster/identity.ts'

/** Account page: password, second factor, passkeys and sessions. */
export function SettingsPage() {
  const renew = useRenew()
  const { session, logout } = useLive()
  const account = useQuery({
    queryKey: ['account'],
    queryFn: ({ signal }) => call('GET /auth/account', { signal }),
  })
  return (
    <>
      <PageHeader
        title="Your account"
        since={`${session.me.name}, ${grantText(session.me)}`}
        action={
          <Button variant="default" onClick={logout}>
            Sign out
          </Button>
        }
      >
        {account.data?.is_user === false && (
          <p className="lead muted">
            This session is not linked to a user. Add yourself under <Link to="/people">Users</Link>, so that the audit
            log shows who did what.
          </p>
        )}
        {account.error && <ErrorMessage>{messageOf(account.error)}</ErrorMessage>}
      </PageHeader>
      {account.data?.is_user && (
        <div className="page">
          <div className="split split-even">
            <Password />
            <TwoFactor account={account.data} />
          </div>
          <Passkeys account={account.data} onChange={renew} />
          <Sessions account={account.data} />
        </div>
      )}
    </>
  )
}

function useRenew(): () => void {
  const queries = useQueryClient()
  return () => void queries.invalidateQueries({ queryKey: ['account'] })
}

function Password() {
  const { session } = useLive()
  const renew = useRenew()
  const [current, setCurrent] = useState('')
  const [next, setNext] = useState('')
  const changing = useMutation({
    mutationFn: () => call('PUT /auth/password', { body: { current, next } }),
    onSuccess: () => {
      setCurrent('')
      setNext('')
      renew()
    },
  })
  const submit = (event: FormEvent): void => {
    event.preventDefault()
    changing.mutate()
  }
  return (
    <Section title="Password">
      <form className="form form-narrow" onSubmit={submit}>
        <input type="text" autoComplete="username" value={session.me.name} readOnly hidden />
        <CurrentPassword label="Current password" value={current} onChange={setCurrent} />
        <NewPassword label="New password" value={next} onChange={setNext} />
        {changing.error && <ErrorMessage>{messageOf(changing.error)}</ErrorMessage>}
        {changing.isSuccess && (
          <div className="note" role="status">
            Password changed. All other sessions were signed out.
          </div>
        )}
        <div>
          <Button type="submit" loading={changing.isPending} disabled={current === '' || next === ''}>
            Change password
          </Button>
        </div>
      </form>
    </Section>
  )
}

function TwoFactor({ account }: { account: ApiAccount }) {
  const renew = useRenew()
  const [password, setPassword] = useState('')
  const [code, setCode] = useState('')
  const setup = useMutation({
    mutationFn: () => call('POST /auth/totp', { body: { password } }),
    onSuccess: () => setPassword(''),
  })
  const confirming = useMutation({
    mutationFn: () => call('PUT /auth/totp', { body: { code: code.replaceAll(' ', '') } }),
    onSuccess: () => {
      setup.reset()
      setCode('')
      renew()
    },
  })
  const removing = useMutation({
    mutationFn: () => call('POST /auth/totp/remove', { body: { password } }),
    onSuccess: () => {
      setPassword('')
      confirming.reset()
      renew()
    },
  })
  const error = setup.error ?? confirming.error ?? removing.error
  const submit = (event: FormEvent): void => {
    event.preventDefault()
    if (setup.data) confirming.mutate()
    else if (account.has_code) removing.mutate()
    else setup.mutate()
  }
  return (
    <Section title="Two-factor authentication" note={account.has_code ? 'on' : 'off'}>
      <form className="form form-narrow" onSubmit={submit}>
        {confirming.data && (
          <div className="note" role="status">
            <b>Save these recovery codes.</b> Each code signs you in once without your phone. They will not be shown
            again.
            <ul className="codes">
              {confirming.data.recovery_codes.map((text) => (
                <li key={text}>{text}</li>
              ))}
            </ul>
          </div>
        )}
        {setup.data ? (
          <>
            <p>
              Scan this QR code with your authenticator app,{' '}
              <a className="accent-link" href={setup.data.address}>
                open it in the app
              </a>
              , or enter the key below in the app and choose time-based codes.
            </p>
            <QrCode text={setup.data.address} label="QR code for your authenticator app" />
            <p className="fingerprint note" data-testid="totp-secret">
              {setup.data.secret.match(/.{1,4}/g)?.join(' ')}
            </p>
            <TextInput
              label="Verification code"
              value={code}
              onChange={(event) => setCode(event.currentTarget.value)}
              inputMode="numeric"
              autoComplete="one-time-code"
              required
              withAsterisk={false}
            />
          </>
        ) : (
          <>
            <p className="muted">
              {account.has_code
                ? 'Signing in requires a code from your authenticator app.'
                : 'Require a code from your phone at sign-in, so that a stolen password is not enough.'}
            </p>
            <CurrentPassword label="Your password" value={password} onChange={setPassword} />
          </>
        )}
        {error && <ErrorMessage>{messageOf(error)}</ErrorMessage>}
        <div className="form-row">
          <Button
            type="submit"
            {...(account.has_code && !setup.data && { color: 'red' })}
            loading={setup.isPending || confirming.isPending || removing.isPending}
            disabled={setup.data ? code.trim() === '' : password === ''}
          >
            {setup.data ? 'Enable' : account.has_code ? 'Disable' : 'Set up'}
          </Button>
          {setup.data && (
            <Button variant="default" onClick={() => setup.reset()}>
              Cancel
            </Button>
          )}
        </div>
      </form>
    </Section>
  )
}

function Sessions({ account }: { account: ApiAccount }) {
  const renew = useRenew()
  return (
    <Section title="Sessions" note={`${account.sessions.length}`}>
      <DataTable
        label="Sessions"
        rows={account.sessions}
        keyOf={({ id }) => id}
        empty={null}
        columns={[
          {
            title: 'Client',
            cell: ({ kind, is_current: isCurrent }) => (
              <span className="name">{isCurrent ? 'This session' : kind === 'browser' ? 'Browser' : 'CLI or API'}</span>
            ),
          },
          { title: 'Address', kind: 'grow', cell: ({ from }) => <span className="mono">{from}</span> },
          { title: 'Started', cell: (row) => <Ago at={row.created_at_ms} /> },
          { title: 'Expires', kind: 'wide', cell: (row) => <Ago at={row.ends_at_ms} /> },
          {
            title: '',
            kind: 'num',
            cell: (row) =>
              !row.is_current && (
                <span className="buttons">
                  <ConfirmButton
                    text="Sign out…"
                    title="Sign out this session"
                    appearance="quiet"
                    isDangerous
                    perform={() => call('DELETE /auth/sessions/{id}', { params: { id: row.id } })}
                    onDone={renew}
                  >
                    The client that uses this session must sign in again.
                  </ConfirmButton>
                </span>
              ),
          },
        ]}
      />
    </Section>
  )
}
