package kelda

import (
	"context"
	"log/slog"
	"time"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

// adopt takes the outcome of the attempts to open a stream.
func (r *memberRun) adopt(streams context.Context, opened opening) *Error {
	err := r.link.adopt(opened)
	switch {
	case err == nil:
		return r.take(opened.welcome)
	case err.Reason == ErrGroupMismatch && r.session.ForgetTopics():
		// An older broker refuses a member's topics after an operator has changed those of the consumer group.
		r.link.open(streams, r.session.Hello(), nil)
		return nil
	default:
		return err
	}
}

// hear takes a message, the end of the stream, or only the passing of time.
func (r *memberRun) hear(streams context.Context, heard received) *Error {
	err := r.link.outlast(r.link.check(heard, time.Now()))
	switch {
	case err == nil:
		return r.take(heard.message)
	case err.Retryable:
		r.logger.Info("kelda: the member has lost its stream", "error", err)
		r.link.open(streams, r.session.Hello(), err)
		return nil
	default:
		return err
	}
}

func (r *memberRun) take(message *keldav1.SubscribeResponse) *Error {
	switch event := message.GetEvent().(type) {
	case *keldav1.SubscribeResponse_Welcome:
		if !event.Welcome.GetResumed() && r.session.Hello().ResumeToken != "" {
			r.logger.Warn("kelda: the member has lost its session and joined again, so records may come again")
		}
		r.logger.Info("kelda: the member has joined", "member", event.Welcome.GetMemberId(), "resumed", event.Welcome.GetResumed())
		for _, override := range event.Welcome.GetOverrides() {
			r.overrides.add(r.logger, r.config.hello.Group, override)
		}
	case *keldav1.SubscribeResponse_Throttled:
		r.logThrottle(event.Throttled)
	case *keldav1.SubscribeResponse_Confirm:
		if err := ErrorFromStatus(event.Confirm.GetOutcome().GetError()); err != nil {
			r.logger.Warn("kelda: records may be delivered again", "error", err)
		}
	case *keldav1.SubscribeResponse_Gap:
		gap := Gap{
			Topic: event.Gap.GetTopic(), Partition: event.Gap.GetPartition(),
			FromOffset: event.Gap.GetFromOffset(), ToOffset: event.Gap.GetToOffset(), Damaged: event.Gap.GetDamaged(),
		}
		if gap.Damaged {
			logGap(r.logger, gap)
		} else {
			r.logger.Warn("kelda: records were deleted before they were processed", "gap", gap)
		}
		if r.config.onGap != nil {
			r.config.onGap(gap)
		}
	}
	if err := r.session.Take(message, time.Now()); err != nil {
		return protocolError(err.Error())
	}
	return nil
}

// throttleKind has the stall too, so that the warning of a harmless throttle does not hide one.
type throttleKind struct {
	reason keldav1.ThrottleReason
	stall  keldav1.StallReason
}

// logThrottle warns once a minute for each kind. The broker repeats a throttle with each heartbeat.
func (r *memberRun) logThrottle(throttle *keldav1.GroupThrottle) {
	level := slog.LevelInfo
	if kind := (throttleKind{throttle.GetReason(), throttle.GetStall()}); time.Since(r.warnedAt[kind]) > throttleReminder {
		level, r.warnedAt[kind] = slog.LevelWarn, time.Now()
	}
	message := "kelda: records are held back"
	if throttle.GetStall() != keldav1.StallReason_STALL_REASON_UNSPECIFIED {
		message = "kelda: the consumer group is stalled until somebody acts"
	}
	r.logger.Log(r.life, level, message, "why", throttle.GetMessage())
}
