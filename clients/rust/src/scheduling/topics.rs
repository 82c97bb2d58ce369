//! Topic calls.

use proto::v1::{
    DeleteTopicRequest, GetTopicRequest, ListTopicsRequest, PauseTopicRequest, ResumeTopicRequest, Topic,
    UpdateTopicRequest,
};

use crate::call::Client;
use crate::error::Error;

impl Client {
    /// Returns the settings and trigger counts of a topic.
    pub async fn get_topic(&self, request: GetTopicRequest) -> Result<Topic, Error> {
        Ok(self.send(request).await?.topic.unwrap_or_default())
    }

    /// Lists the topics of a namespace, with their trigger counts.
    pub async fn list_topics(&self, request: ListTopicsRequest) -> Result<Vec<Topic>, Error> {
        Ok(self.send(request).await?.topics)
    }

    /// Creates or changes a topic, and returns when every partition has applied the change. With an expected version,
    /// it is not retried after an unknown outcome, because the retry would be rejected.
    ///
    /// Fails with NO_SUCH_CALL if a node of an older release has ignored `history`. It has applied the other limits.
    pub async fn update_topic(&self, request: UpdateTopicRequest) -> Result<Topic, Error> {
        // A program that reads the limits and writes them back sends the default, which must not fail.
        let sets_history = matches!(
            request.limits.unwrap_or_default().history(),
            proto::v1::HistoryLevel::None | proto::v1::HistoryLevel::Full
        );
        let topic = self.send(request).await?.topic.unwrap_or_default();
        if sets_history && topic.limits.is_none_or(|limits| limits.history.is_none()) {
            return Err(Error::old_node(
                "the node runs a release before 0.6.0, and applied all settings except history",
            ));
        }
        Ok(topic)
    }

    /// Deletes a topic that has only ended triggers, with its settings. Returns false if it did not exist.
    pub async fn delete_topic(&self, request: DeleteTopicRequest) -> Result<bool, Error> {
        Ok(self.send(request).await?.deleted)
    }

    /// Pauses a topic, and returns when the pause is in effect in every partition.
    pub async fn pause_topic(&self, request: PauseTopicRequest) -> Result<Topic, Error> {
        Ok(self.send(request).await?.topic.unwrap_or_default())
    }

    /// Resumes a topic. Triggers that became due during the pause fire in due order.
    pub async fn resume_topic(&self, request: ResumeTopicRequest) -> Result<Topic, Error> {
        Ok(self.send(request).await?.topic.unwrap_or_default())
    }
}
