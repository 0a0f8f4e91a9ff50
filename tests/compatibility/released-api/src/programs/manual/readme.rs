mod block_1 {
    use actix::prelude::*;
    use flock_actix::{Bird, Call, Cast, Flock, Hatching, bird};

    struct Counter(u64);

    #[derive(Message, serde::Serialize, serde::Deserialize)]
    #[rtype(result = "u64")]
    struct Add(u64);

    impl Actor for Counter {
        type Context = Context<Self>;
    }

    impl Handler<Add> for Counter {
        type Result = u64;
        fn handle(&mut self, Add(n): Add, _: &mut Context<Self>) -> u64 {
            self.0 += n;
            self.0
        }
    }

    bird!(Counter as "counter" { Add }); // the species' name, and its messages

    impl Bird for Counter {
        type Args = u64;
        async fn hatch(total: u64, _: &Hatching) -> anyhow::Result<Self> {
            Ok(Counter(total)) // at the start, and after each crash or move
        }
    }

    #[actix::main]
    async fn main() -> anyhow::Result<()> {
        let flock = Flock::builder("shop").species::<Counter>().local().await?;
        let counter = flock.start::<Counter>("visits", 10).await?;
        let router = flock.router();
        router.do_send(Cast::new(&counter, Add(1)));
        println!("{}", router.send(Call::new(&counter, Add(1))).await??); // 12
        Ok(())
    }

    #[test]
    fn runs() -> impl std::process::Termination {
        main()
    }
}

mod block_2 {
    use actix_web::{App, HttpServer, post, web};
    use flock_actix::{prelude::*, web::HttpResult};

    #[derive(Hatch)]
    struct Room { visits: Stored<u64> } // as last committed, or 0 for a new room

    #[species("room", id = u64)] // room 7 is the bird "room-7", and its first call starts it
    impl Room {
        pub fn visit(&mut self) -> u64 {
            *self.visits.write() += 1;
            *self.visits.read() // the caller gets this once it is on disk
        }
    }

    #[post("/rooms/{id}")]
    async fn visit(flock: web::Data<Flock>, id: web::Path<u64>) -> HttpResult<String> {
        let visits = flock.by_id::<Room>(*id)?.visit().await?; // an error becomes its HTTP status
        Ok(format!("{visits}\n"))
    }

    #[actix_web::main]
    async fn main() -> anyhow::Result<()> {
        let flock = Flock::builder("hotel").store("sqlite:hotel.db").species::<Room>().join().await?;
        let data = web::Data::new(flock.clone());
        let server = HttpServer::new(move || App::new().app_data(data.clone()).service(visit));
        println!("try: curl -X POST http://127.0.0.1:8080/rooms/7"); // 1, 2, … even after kill -9
        server.bind("127.0.0.1:8080")?.run().await?;
        flock.leave().await?; // hands the birds over to the other nests
        Ok(())
    }
}
