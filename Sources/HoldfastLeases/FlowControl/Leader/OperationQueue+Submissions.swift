extension Submission: QueuedPayload {}

/// The submissions for one log entry.
package struct SubmissionBatch: Sendable {
    /// First the operations, in the order in which they must be applied, and then the reads.
    package var submissions: [Submission]
    /// The duration to grant for the extensions in this batch, in percent of the requested duration; see
    /// `LeaseBatch.durationPercent`.
    package var durationPercent = 100

    package init(submissions: [Submission] = []) { self.submissions = submissions }

    package var operations: [LeaseOperation] { self.submissions.compactMap(\.operation) }
}

extension OperationQueue<Submission> {
    /// Queues or rejects each submission. Call `takeReplies` afterwards to get the rejections.
    package mutating func submit(_ submissions: [Submission], now: Duration) {
        for submission in submissions {
            let latest: Duration =
                if case .shared(let delay) = submission.assessment.urgency { now + delay } else { .zero }
            self.proposeBy = self.isEmpty ? latest : min(self.proposeBy, latest)
            let isRenewal = submission.assessment.operationClass == .extend
            let operation = QueuedOperation(
                submission.assessment,
                account: submission.account,
                sheddingBucket: isRenewal ? submission.operation?.command.key?.sheddingBucket ?? 0 : 0,
                deadline: submission.deadline
            )
            do { try self.enqueue(submission, operation, now: now) } catch { self.rejected.append((submission, error)) }
        }
    }

    /// Removes and returns the submissions for the next log entry; see `nextBatch`.
    package mutating func takeBatch(limit: Int, byteLimit: Int, now: Duration) -> SubmissionBatch {
        var batch = SubmissionBatch(submissions: self.nextBatch(limit: limit, byteLimit: byteLimit, now: now))
        batch.durationPercent = self.durationPercent
        return batch
    }

    /// Removes and returns the outcomes of the rejected submissions.
    ///
    /// - Parameter expired: the reason for submissions whose deadline has passed.
    package mutating func takeReplies(expired: Rejection.Reason = .deadlineExceeded) -> ReplyBatcher {
        var replies = ReplyBatcher()
        for (submission, cause) in self.takeRejected() {
            let rejection =
                switch cause.reason {
                case .expired: Rejection(expired)
                case .cancelled: Rejection(.abandoned)
                case .full, .late, .unfair, .shed, .queuedTooLong:
                    Rejection(.overloaded, retryAfterMilliseconds: UInt64(cause.retryAfterMilliseconds))
                }
            replies.reply(.rejected(rejection), to: submission.address)
        }
        return replies
    }
}
