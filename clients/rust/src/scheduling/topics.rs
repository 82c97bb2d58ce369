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
    pub async fn update_topic(&self, request: UpdateTopicRequest) -> Result<Topic, Error> {
        Ok(self.send(request).await?.topic.unwrap_or_default())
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
