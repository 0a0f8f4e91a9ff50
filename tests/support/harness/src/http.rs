//! A blocking HTTP client.

use std::io::{BufRead, BufReader};

use anyhow::Result;
use ureq::http::Response;
use ureq::{Agent, Body};

use crate::PATIENCE;

/// Each new connection zeroes two buffers, byte by byte in a debug build. ureq's default is 128 KiB.
const BUFFER: usize = 8 << 10;

/// An HTTP client that reuses its connections.
#[derive(Debug)]
pub struct Http(Agent);

impl Default for Http {
    fn default() -> Self {
        // Avoid a global timeout: it makes ureq spawn a DNS lookup thread for every request.
        let config = Agent::config_builder()
            .timeout_recv_response(Some(PATIENCE))
            .timeout_recv_body(Some(PATIENCE))
            .input_buffer_size(BUFFER)
            .output_buffer_size(BUFFER)
            .http_status_as_error(false)
            .proxy(None);
        Self(config.build().into())
    }
}

impl Http {
    /// Sends a GET request, optionally with one header.
    pub fn get(&self, url: &str, header: Option<(&str, &str)>) -> Result<Answer> {
        let mut request = self.0.get(url);
        if let Some((name, value)) = header {
            request = request.header(name, value);
        }
        Ok(Answer(request.call()?))
    }

    /// Sends a PUT request without a body.
    pub fn put(&self, url: &str) -> Result<Answer> {
        Ok(Answer(self.0.put(url).send("")?))
    }

    /// Sends a POST request without a body.
    pub fn post(&self, url: &str) -> Result<Answer> {
        Ok(Answer(self.0.post(url).send("")?))
    }
}

/// An HTTP response whose body hasn't been read yet.
#[derive(Debug)]
pub struct Answer(Response<Body>);

impl Answer {
    /// Reads the whole response. Returns the status and the body, minus its trailing newline.
    pub fn finish(mut self) -> Result<(u16, String)> {
        let body = self.0.body_mut().read_to_string()?;
        Ok((self.0.status().as_u16(), body.trim_end().into()))
    }

    /// The body as a stream.
    pub fn into_reader(self) -> Box<dyn BufRead> {
        Box::new(BufReader::new(self.0.into_body().into_reader()))
    }
}
