import { Button } from '@mantine/core'
import { useMutation } from '@tanstack/react-query'
import { type ReactNode, useState } from 'react'
import { messageOf } from '../api/http.ts'
import { Dialog } from './dialog.tsx'
import { ErrorMessage } from './empty.tsx'

/**
 * Visual style of a button. Each page has one `main` button. The `harm` style is red and borderless, and marks destructive actions. The `link`
 * and `quiet` styles are used in tables.
 */
export type ButtonStyle = 'main' | 'plain' | 'harm' | 'link' | 'quiet'

/** A button in the given style. */
export function StyledButton(props: {
  appearance?: ButtonStyle | undefined
  isDisabled?: boolean
  onClick: () => void
  children: ReactNode
}) {
  const { appearance = 'plain', isDisabled = false, onClick, children } = props
  if (appearance === 'link' || appearance === 'quiet') {
    const className = appearance === 'quiet' ? 'link-button link-button-quiet' : 'link-button'
    return (
      <button type="button" className={className} disabled={isDisabled} onClick={onClick}>
        {children}
      </button>
    )
  }
  return (
    <Button
      variant={appearance === 'main' ? 'filled' : appearance === 'harm' ? 'subtle' : 'default'}
      {...(appearance === 'harm' && { className: 'button-harm' })}
      disabled={isDisabled}
      onClick={onClick}
    >
      {children}
    </Button>
  )
}

/** A button that changes the cluster. It explains the action, asks for confirmation and shows any error. */
export function ConfirmButton(props: {
  text: string
  title: string
  /** Explains what will happen. */
  children: ReactNode
  /** Label of the confirmation button. */
  confirm?: string
  /** Label of the button that closes the dialog. */
  dismiss?: string
  appearance?: ButtonStyle
  isDangerous?: boolean
  isWide?: boolean
  isDisabled?: boolean
  /** Disables the confirmation button while the dialog lacks a required choice. */
  isIncomplete?: boolean
  perform: () => Promise<unknown>
  /** Called before the dialog opens, to reset what was chosen in it last time. */
  onOpen?: () => void
  onDone?: () => void
}) {
  const [isOpen, setOpen] = useState(false)
  const mutation = useMutation({
    mutationFn: props.perform,
    onSuccess: () => {
      setOpen(false)
      props.onDone?.()
    },
  })
  const open = (): void => {
    mutation.reset()
    props.onOpen?.()
    setOpen(true)
  }
  return (
    <>
      <StyledButton
        appearance={props.appearance}
        {...(props.isDisabled !== undefined && { isDisabled: props.isDisabled })}
        onClick={open}
      >
        {props.text}
      </StyledButton>
      <Dialog title={props.title} isWide={props.isWide ?? false} isOpen={isOpen} onClose={() => setOpen(false)}>
        <div className="form">
          <div>{props.children}</div>
          {mutation.error && <ErrorMessage>{messageOf(mutation.error)}</ErrorMessage>}
          <div className="form-row">
            <Button
              loading={mutation.isPending}
              disabled={props.isIncomplete ?? false}
              onClick={() => mutation.mutate()}
              {...(props.isDangerous && { color: 'red', className: 'button-danger' })}
              data-autofocus
            >
              {props.confirm ?? props.text.replace('…', '')}
            </Button>
            <Button variant="default" onClick={() => setOpen(false)}>
              {props.dismiss ?? 'Cancel'}
            </Button>
          </div>
        </div>
      </Dialog>
    </>
  )
}
